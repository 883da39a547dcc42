# FILE:5: image: is not docker://[HOST/]NAME[:TAG][@sha256:DIGEST]; for a private registry, run skopeo login
name: f
runtime: python
handler: f.py:run
image: docker://me:secret@registry.example/f
