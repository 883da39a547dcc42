# Package inventories, and what scanners find in them. Pure: the cores link it.
skep_library(skep_vuln SOURCES package_inventory.c vuln_terms.c LINK skep_common)
# Reads an inventory from files.
skep_library(skep_vuln_files
  SOURCES
    package_files.c
    package_search.c
  LINK skep_vuln skep_common PkgConfig::jansson)
