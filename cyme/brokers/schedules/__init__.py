"""The lease for sending the runs of schedules. The broker that carries the runs grants it."""
