# FILE:5: secrets[0].name: a function can use only the secrets of its own namespace; name the secret without a namespace
name: f
runtime: python
handler: f.py:run
secrets: [team-b/db]
