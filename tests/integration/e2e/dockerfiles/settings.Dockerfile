FROM server
LABEL org.example.title="A service" version=1
RUN echo "$0 $PWD $(id -u) $GREETING" >/tmp/inherited
USER root
SHELL ["/bin/env", "MARK=set", "sh", "-c"]
RUN echo $MARK >/shell
ENV PORT=9000 GREETING="$GREETING again"
EXPOSE $PORT 53/udp
RUN mkdir /data
VOLUME ["/data", "/var"]
STOPSIGNAL SIGQUIT
HEALTHCHECK --interval=5s --retries=2 CMD ["true"]
CMD ["-p", "9000"]
