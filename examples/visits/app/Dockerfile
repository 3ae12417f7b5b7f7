ARG BUSYBOX_IMAGE
ARG POSTGRES_IMAGE

FROM ${BUSYBOX_IMAGE} AS busybox

# The application needs only psql from this image.
FROM ${POSTGRES_IMAGE}
USER root
COPY --from=busybox /bin/busybox /app/httpd
COPY serve /app/
COPY page /app/www/cgi-bin/index.cgi
RUN echo ok >/app/www/health
USER postgres
STOPSIGNAL SIGTERM
ENTRYPOINT ["/app/serve"]
