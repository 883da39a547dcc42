# The manual as a site with search: `mkdocs serve` shows it, and `mkdocs build` writes it to build/site.
site_name: Skep
site_description: Self-hosted serverless functions
site_dir: build/site
use_directory_urls: false
watch: [docs]
hooks: [deploy/mkdocs_hooks.py]  # the navigation, the diagrams, and links that leave docs/
theme:
  name: material
  font: false  # the site loads nothing from other hosts
  features: [navigation.tabs]
plugins: [search]
markdown_extensions:
  - sane_lists
  - pymdownx.superfences
  - toc: {permalink: true}
