name: transcode
command: [/usr/bin/ffmpeg, -loglevel, error, -i, "pipe:0", -vn, -codec:a, libopus, -f, ogg, "pipe:1"]
packages: {debian: [ffmpeg]}
resources: {cpu: 1, memory: 512Mi}
timeout: 5m
