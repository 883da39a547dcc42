# syntax=docker/dockerfile:1
FROM base
ARG NAME=world
RUN <<EOF
mkdir /out
echo "hello $NAME" >/out/script
EOF
RUN cat <<EOF >/out/input
for $NAME
EOF
COPY <<EOF /out/expanded
name = "$NAME"
EOF
COPY --chmod=755 <<'EOF' /out/literal
echo $NAME
EOF
COPY <<one.txt <<two.txt /out/both/
1
one.txt
2
two.txt
