# Skep's container image. Build it in the unpacked release archive: docker build --tag skep skep
# share/skep/docs/operate/containers.md explains how to run it.

# Debian 12 or later, or Ubuntu 22.04 or later. Functions without an image use the programs and the Python of this system.
ARG BASE=debian:12-slim
FROM $BASE

ARG PACKAGES="ca-certificates dnsmasq-base e2fsprogs git libarchive13 libcurl4 libnftables1 python3 tini"
# The users own files in the volume, so their IDs must be the same in every image.
RUN apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 740 skep && useradd --system --uid 740 --gid 740 --shell /usr/sbin/nologin skep \
    && groupadd --gid 741 skep-web && useradd --system --uid 741 --gid 741 --shell /usr/sbin/nologin skep-web

# The tools for builds in the cluster. The script names those that it could not install.
WORKDIR /usr/local/lib/skep/current
COPY lib/skep/build-tools lib/skep/
RUN sh lib/skep/build-tools && apt-get clean && rm -rf /var/lib/apt/lists/*

# Other files in the directory, such as a recovery file, stay out of the image.
COPY LICENSE RELEASE sbom.cdx.json ./
RUN grep -qx "Architecture: $(uname -m)" RELEASE || { echo "The image is $(uname -m), but the release has $(grep Architecture RELEASE)" >&2; exit 1; }
COPY licenses licenses
COPY bin bin
COPY lib lib
COPY share share
# A strict umask may have made the unpacked files private.
RUN find . ! -type l ! -perm -o=r -exec chmod a+rX {} + \
    && ln -s "$PWD"/bin/skep* /usr/local/bin \
    && ln -s "$PWD/lib/skep/container" /usr/local/bin/skep-container && ln -s skep-container /usr/local/bin/systemctl \
    && ln -s /var/lib/skep/etc /etc/skep

WORKDIR /
ENV SKEP_CONTEXTS=/var/lib/skep/admin/contexts.yaml
VOLUME /var/lib/skep
HEALTHCHECK --interval=5s --timeout=30s --start-period=5m CMD ["skep-container", "health"]
ENTRYPOINT ["tini", "--", "skep-container"]
