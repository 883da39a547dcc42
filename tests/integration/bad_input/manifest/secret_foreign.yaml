# FILE:5: secrets[0]: a function has the secrets of its own namespace alone; name the secret without a namespace
name: f
runtime: python
handler: f.py:run
secrets: [team-b/db]
