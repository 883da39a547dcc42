# FILE:6: schedules[0].timezone: "Europe/Bärlin" is not a time zone; write for example Europe/Berlin
name: f
runtime: c
handler: f
schedules:
  - {name: s, cron: "@daily", timezone: Europe/Bärlin}
