# FILE:5: secrets[0]: env does not go with snapshot memory: a snapshot would keep the value; leave env out, and read /run/secrets/db
name: f
runtime: python
handler: f.py:run
secrets: [{name: db, env: URL}]
snapshot: memory
