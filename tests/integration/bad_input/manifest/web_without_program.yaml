# FILE:3: web: needs runtime: python, server: [...] or an image to run
name: f
web: {}
