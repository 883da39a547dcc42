FROM server AS first
USER root
RUN mkdir -p /tree/a/b /replaced/old && echo 1 >/tree/a/b/file && echo 2 >/tree/gone && echo 3 >/kind && mkfifo /pipe
RUN rm -r /tree/gone /replaced /kind /srv/index.html /usr/bin/vi && mkdir /replaced /kind && touch /replaced/new && mv /tree/a /tree/moved
RUN ln /tree/moved/b/file /hard && chown -R app:app /tree && chmod 1770 /tree && echo again >/tree/gone

FROM scratch AS bare
COPY src/main.py /only/

FROM first
COPY --from=bare / /
# Unlike Docker and Skep, buildah does not apply SHELL to ENTRYPOINT.
SHELL ["/bin/sh", "-c"]
ENTRYPOINT exec httpd -f
