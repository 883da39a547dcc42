# FILE:6: the key "30 2 1 1 1" may hold only visible ASCII characters; if it is part of a value with a comma, put that value in quotes
name: f
runtime: c
handler: f
schedules:
  - {name: a, cron: 0,30 2 1 1 1}
