FROM base AS made
RUN mkdir /made && echo made >/made/file && chown 7:8 /made/file && chmod 640 /made/file

FROM base
RUN echo 'web:x:1500:1500::/home/web:/bin/sh' >>/etc/passwd && echo 'web:x:1500:' >>/etc/group
COPY --chown=web:web src /home/web/src
COPY --chown=app:staff --chmod=640 README.md /etc/
COPY --chown=77 private.txt /numeric
COPY --chown=77:88 --chmod=4755 src/run.sh /usr/bin/special
COPY --from=made --chown=web /made /taken
USER app
COPY README.md /still-of-root
WORKDIR /home/app/site
RUN id -u >identity && id -g >>identity && id -G | tr ' ' '\n' | sort -u >>identity && echo "$HOME" >>identity && ! touch /etc/denied
WORKDIR /tmp
USER 4321:50
RUN id -u >/tmp/unnamed
USER web
