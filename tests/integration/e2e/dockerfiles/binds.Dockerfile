FROM base AS wheels
RUN mkdir /wheels && echo wheel >/wheels/a.whl && printf '#!/bin/sh\necho tool\n' >/tool && chmod +x /tool

FROM base
WORKDIR /app
RUN --mount=type=bind,source=README.md,target=README.md \
    --mount=type=bind,source=src,target=/tmp/src \
    cat README.md /tmp/src/lib/util.py >joined && ! touch /tmp/src/denied
RUN --mount=type=bind,from=wheels,source=/wheels,target=/wheels cp /wheels/a.whl .
RUN --mount=from=wheels,source=/tool,target=/bin/tool tool >said
RUN --mount=type=bind,from=wheels,source=/wheels,target=/stage,rw echo more >>/stage/a.whl && cp /stage/a.whl changed
RUN --mount=target=/context /context/src/run.sh >ran
