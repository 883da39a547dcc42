name: f
runtime: c
handler: f
retries: {max: 5, backoff: 200ms, factor: 1.5, cap: 90s}
limits: {running: 4, rate: 90/m, burst: 7, queue: 1000, queue_age: 1h, poison: 2}
data_class: phi
schedules:
  - {name: nightly, cron: "30 2 * * *", payload: '{"all": true}', catch_up: 1}
  - {name: often, cron: "@every 90s"}
# revision 532cdda4a28b57091cd18823287c3012591d00d29f2a938fc1ac43d5344dc2e2
