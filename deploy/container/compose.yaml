# A cluster on this machine, with encryption and roles: docker compose up --detach --wait
# For other machines, write SKEP_HOST=NAME into the file .env: the name by which they reach this machine.
# share/skep/docs/operate/containers.md explains the rest.
name: skep

services:
  # The scheduler and the gateway.
  control:
    image: skep
    pull_policy: never
    build:
      context: .
      args: {BASE: "${SKEP_BASE:-debian:12-slim}"}
    command: [control, --cluster, skep, --root, admin, --name, s1]
    hostname: control
    environment: {SKEP_HOST: "${SKEP_HOST:-}", SKEP_PORTS: "${SKEP_PORTS:-8501-8520}"}
    # With the alias, the containers do not depend on the machine's DNS entry or its firewall.
    networks:
      default: {aliases: ["${SKEP_HOST:-control}"]}
    ports:
      - 7400:7400 # the scheduler
      - 7402:7402 # the gateway, for agents
      - 8443:8443 # the API and the dashboard
      - ${SKEP_PORTS:-8501-8520}:${SKEP_PORTS:-8501-8520} # a port for each web app without a domain
    volumes:
      - control:/var/lib/skep
      - join:/var/lib/skep-join
      - shared:/var/lib/skep-shared
    security_opt: [no-new-privileges]
    restart: unless-stopped
    # The scheduler gives running calls 5 minutes to finish.
    stop_grace_period: 6m

  agent:
    image: skep
    pull_policy: never
    command: [agent]
    privileged: true
    environment: {SKEP_JOIN_TOKEN_FILE: /var/lib/skep-join/token}
    volumes:
      - agent:/var/lib/skep
      - join:/var/lib/skep-join:ro
      - shared:/var/lib/skep-shared
    depends_on:
      control: {condition: service_healthy, restart: true}
    restart: unless-stopped
    # The node drains for up to a minute, and the agent then delivers its results.
    stop_grace_period: 150s

volumes:
  control:
  agent:
  join:
  shared:
