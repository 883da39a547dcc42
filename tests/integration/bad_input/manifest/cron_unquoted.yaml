# FILE:7: a value starts with *; put it in quotes
name: f
runtime: c
handler: f
schedules:
  - name: a
    cron: */5 * * * *
