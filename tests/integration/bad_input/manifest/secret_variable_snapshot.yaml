# FILE:5: secrets[0]: env cannot be combined with snapshot memory: the snapshot would store the value; omit env and read /run/secrets/db
name: f
runtime: python
handler: f.py:run
secrets: [{name: db, env: URL}]
snapshot: memory
