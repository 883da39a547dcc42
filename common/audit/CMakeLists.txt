# Records of the audit log. Apart, for the pure folders: it touches no disk.
skep_library(skep_audit_line SOURCES audit_line.c caller_name.c LINK skep_digest skep_common)
# Signed heads, and the check of an export.
skep_library(skep_audit
  SOURCES
    audit_filter.c
    audit_head.c
    audit_verify.c
  LINK skep_audit_line skep_backup skep_digest skep_common PkgConfig::jansson)
