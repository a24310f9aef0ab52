# docker build --tag cyme .      A git URL works in place of the dot.
# docker run --publish 5555:5555 --env CELERY_BROKER_URL cyme

FROM python:3.12-slim AS build
COPY . /source
RUN pip wheel --no-cache-dir --no-deps --wheel-dir /wheels /source /source/worker

FROM python:3.12-slim
# Health checks use the wget of Flower's image, or the curl of Airflow's.
RUN apt-get update && apt-get install --yes --no-install-recommends curl wget && rm -r /var/lib/apt/lists
# The image of your workers can copy the small wheel from here.
COPY --from=build /wheels /opt/cyme/wheels
RUN pip install --no-cache-dir "$(echo /opt/cyme/wheels/cyme-*.whl)[postgres]"
# A new volume gets the owner of the directory that it covers.
RUN useradd --uid 1000 --home-dir /var/lib/cyme cyme && install -d -o cyme -g cyme /var/lib/cyme /data
# With these, the commands that start Flower in its own image start 'cyme flower'.
COPY bin/image/ /usr/local/bin/
# Kubernetes checks runAsNonRoot only against a number.
USER 1000
# As in Flower's image, /data has the application and flowerconfig.py. The history is in HOME.
ENV PYTHONPATH=/data HOME=/var/lib/cyme PYTHONUNBUFFERED=1
WORKDIR /data
VOLUME ["/data", "/var/lib/cyme"]
EXPOSE 5555
ENTRYPOINT ["entrypoint"]
CMD ["cyme", "flower"]
