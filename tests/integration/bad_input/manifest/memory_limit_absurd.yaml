# FILE:6: resources.memory[1]: 1000Ti is out of range; 4Mi to 16Ti are allowed
name: f
runtime: python
handler: f.py:run
resources:
  memory: [1Gi, 1000Ti]
