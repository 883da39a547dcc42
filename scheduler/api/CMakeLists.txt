skep_library(scheduler_api
  SOURCES
    audit_files.c
    audit_leader.c
    audit_readers.c
    audit_shelf.c
    backup_make.c
    backup_schedule.c
    backups.c
    ca_key.c
    core_env.c
    deploys.c
    forwards.c
    function_metrics.c
    gathers.c
    image_chunks.c
    joins.c
    member_versions.c
    members.c
    members_policy.c
    members_status.c
    names.c
    offload.c
    outsiders.c
    own_certificate.c
    payload_adapter.c
    relays.c
    requests.c
    roles.c
    seals.c
    seals_admin.c
    seals_agents.c
    server.c
    server_metrics.c
    sessions.c
  LINK scheduler_core scheduler_payloads scheduler_replica scheduler_backup skep_audit skep_backup skep_proto skep_net skep_pki skep_seal skep_store
    skep_config skep_common
    PkgConfig::libuv PkgConfig::openssl)
