# The replicated state. Pure, and free of whatever only a leader has.
skep_library(scheduler_state
  SOURCES
    access.c
    access_apply.c
    access_gifts.c
    access_joins.c
    access_snapshot.c
    access_words.c
    audit_chain.c
    audit_rows.c
    catalog.c
    catalog_access.c
    catalog_digest.c
    catalog_snapshot.c
    function_spec.c
    images.c
    isolation_policy.c
    jobs.c
    jobs_apply.c
    jobs_retention.c
    jobs_snapshot.c
    jobs_tag.c
    jobs_usage.c
    keys.c
    secrets.c
    settings.c
  LINK skep_audit_line skep_digest skep_function skep_identity skep_manifest skep_proto skep_message skep_common)
