# FILE:5: packages.debian: cannot be combined with image: the Debian packages become the image
name: f
runtime: python
handler: f.py:run
packages: {debian: [jq]}
image: base
