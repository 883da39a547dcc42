FROM base
RUN --mount=type=cache,target=/root/.cache/tool echo kept >/root/.cache/tool/entry
RUN --mount=type=cache,target=/root/.cache/tool,sharing=locked cp /root/.cache/tool/entry /from-cache
RUN --mount=type=cache,id=named,target=/one echo named >/one/entry
RUN --mount=type=cache,id=named,target=/two cp /two/entry /from-named
RUN --mount=type=tmpfs,target=/var echo gone >/var/entry
USER app
RUN --mount=type=cache,target=/home/app/cache,uid=1200,gid=1300,mode=0700 \
    touch /home/app/cache/entry && stat -c '%u %g %a' /home/app/cache >/home/app/seen
