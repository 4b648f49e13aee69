# The documentation site, which "make docs" builds. hooks.py takes the navigation from docs/README.md.
site_name: natstomp
site_url: https://natstomp.github.io/natstomp/
docs_dir: ../../docs
site_dir: ../../.build/site
hooks: [hooks.py]
strict: true
validation: {omitted_files: warn, absolute_links: warn, unrecognized_links: warn, anchors: warn}

# The site loads nothing from other hosts. With repo_url, the theme would call GitHub's API.
extra:
  source_url: https://github.com/natstomp/natstomp/blob
  source_ref: !ENV [GITHUB_REF_NAME, main]
extra_css: [style.css]
theme:
  name: material
  font: false
  features: [navigation.tabs, navigation.sections, navigation.footer, content.code.copy]

markdown_extensions:
  - sane_lists
  - pymdownx.escapeall
  - pymdownx.magiclink
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # The same anchors as on GitHub.
  - pymdownx.highlight:
      extend_pygments_lang: [{name: mjs, lang: javascript}]
  - pymdownx.superfences:
      custom_fences:
        - {name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format ""}
