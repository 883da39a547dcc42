# Records of the audit log. Apart, for the pure folders: it touches no disk.
skep_library(skep_audit_line SOURCES audit_line.c LINK skep_digest skep_common)
