# FILE:4: web.metrics: "metrics" is not a percent-encoded path such as /metrics
name: f
server: [serve]
web: {metrics: metrics}
