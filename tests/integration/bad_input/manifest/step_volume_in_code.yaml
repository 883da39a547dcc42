# FILE:4: build.steps[0].volumes./app/m: a step needs /app and /opt/code for code; choose another path, such as /data
name: f
command: [cat]
build: {steps: [{run: make, volumes: {/app/m: m}}]}
