# FILE:5: packages.pip: unknown key; the keys are python, conda, debian, npm, scripts, models, isolated
name: f
runtime: python
handler: f.py:f
packages: {pip: [numpy]}
