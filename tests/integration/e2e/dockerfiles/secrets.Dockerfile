FROM base
RUN --mount=type=secret,id=API_TOKEN md5sum </run/secrets/API_TOKEN >/default && stat -c '%u %a' /run/secrets/API_TOKEN >>/default
RUN --mount=type=secret,id=API_TOKEN,target=/root/.netrc,required=true md5sum </root/.netrc >/targeted
RUN --mount=type=secret,id=absent test ! -e /run/secrets/absent
RUN test ! -e /run/secrets/API_TOKEN
USER app
RUN --mount=type=secret,id=API_TOKEN,uid=1200,mode=0440 md5sum </run/secrets/API_TOKEN >/home/app/owned
