FROM base AS tools
WORKDIR /src
COPY src .
RUN mkdir -p /out/lib/deep /out/empty && cat main.py lib/util.py >/out/lib/all.py && cp run.sh /out/tool-a && cp run.sh /out/tool-b \
    # A comment does not end the command.
    && ln -s lib/all.py /out/link && ln -s /out/lib /library && chown -R 33:44 /out/lib && chmod 2750 /out/lib/deep

FROM base AS unused
RUN false

FROM tools AS More
RUN echo more >/out/more && rm /out/tool-b

FROM base
COPY --from=tools /out /first
COPY --from=2 /out/ /second/
COPY --from=tools /out/tool-* /bin/
COPY --from=tools /library/all.py /renamed.py
COPY --from=tools /out/link /opt
COPY --from=server /srv/index.html /from-image/
CMD ["tool-a"]
