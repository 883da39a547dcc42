# FILE:4: build.steps[0].volumes: needs run in its step
name: f
command: [sh]
build: {steps: [{volumes: {/weights: models}}]}
