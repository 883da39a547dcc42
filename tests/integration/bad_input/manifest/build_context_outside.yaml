# FILE:4: build.context: must be inside the function's directory, such as ./api; for a larger context, move skep.yaml up
name: f
image: ./Dockerfile
build: {context: ..}
