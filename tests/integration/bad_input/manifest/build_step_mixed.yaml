# FILE:6: build.steps[0].to: cannot be in one step with run
name: f
command: [cat]
build:
  steps:
    - {run: make, to: /opt}
