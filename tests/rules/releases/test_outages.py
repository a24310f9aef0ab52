"""The times in which a broker was away."""

from math import inf

from cyme.models.releases.outages import OUTAGES_MAX, ages_s, begun, ended


def test_an_outage_lasts_from_the_first_loss_until_the_return():
    away = begun(begun((), 10.0), 15.0)
    assert (away, ages_s(away, 30.0)) == (((10.0, inf),), ((20.0, 0.0),))
    assert ended(ended(away, 20.0), 25.0) == ((10.0, 20.0),)


def test_the_oldest_outages_are_joined():
    outages = ()
    for at in range(OUTAGES_MAX + 1):
        outages = ended(begun(outages, 10.0 * at), 10.0 * at + 1)
    assert (len(outages), outages[0]) == (OUTAGES_MAX, (0.0, 11.0))
