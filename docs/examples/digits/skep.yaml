name: digits
runtime: python
handler: model.py:Classifier.predict
arguments: named
packages: {conda: environment.yml}
snapshot: memory
resources: {cpu: 1, memory: 512Mi}
