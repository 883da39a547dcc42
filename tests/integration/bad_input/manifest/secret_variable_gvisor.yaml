# FILE:5: secrets[0]: env does not go with isolation gvisor: runsc would keep the value in files of its own; leave env out, and read /run/secrets/db
name: f
runtime: python
handler: f.py:run
secrets: [{name: db, env: URL}]
isolation: gvisor
