# Contents and scripts of the .deb and .rpm packages. `make dist` sets the variables. ${ROOT} holds
# the binaries, and ${ROOT}/pages holds their man pages and shell completions.
name: multiraftd
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: database
priority: optional
maintainer: multiraftd <multiraftd@localhost>
description: |
  Kafka-compatible streaming log
  Each partition is replicated by its own Raft group, and every record is
  fsynced on a majority of replicas before it is acknowledged. This package
  includes the command-line client mrctl and the benchmark tool mrbench.
license: Apache-2.0
umask: 0o022

contents:
  - {src: "${ROOT}/multiraftd", dst: /usr/bin/multiraftd, expand: true, file_info: {mode: 0755}}
  - {src: "${ROOT}/mrctl", dst: /usr/bin/mrctl, expand: true, file_info: {mode: 0755}}
  - {src: "${ROOT}/mrbench", dst: /usr/bin/mrbench, expand: true, file_info: {mode: 0755}}
  - {src: "${ROOT}/multiraftd.service", dst: /usr/lib/systemd/system/multiraftd.service, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/multiraftd-mirror.service", dst: /usr/lib/systemd/system/multiraftd-mirror.service, expand: true, file_info: {mode: 0644}}
  - {src: deploy/package/multiraftd.yaml, dst: /etc/multiraftd/multiraftd.yaml, type: config|noreplace, file_info: {mode: 0644}}
  - {src: "${ROOT}/pages/man1/*.gz", dst: /usr/share/man/man1/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/pages/bash/*", dst: /usr/share/bash-completion/completions/, expand: true, file_info: {mode: 0644}}
  - {src: "${ROOT}/pages/zsh/*", dst: /usr/share/zsh/vendor-completions/, expand: true, packager: deb, file_info: {mode: 0644}}
  - {src: "${ROOT}/pages/zsh/*", dst: /usr/share/zsh/site-functions/, expand: true, packager: rpm, file_info: {mode: 0644}}
  - {src: "${ROOT}/pages/fish/*", dst: /usr/share/fish/vendor_completions.d/, expand: true, file_info: {mode: 0644}}
  - {src: docs/*.md, dst: /usr/share/doc/multiraftd/, file_info: {mode: 0644}}
  - {src: docs/internals/*.md, dst: /usr/share/doc/multiraftd/internals/, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/multiraftd/copyright, file_info: {mode: 0644}}

overrides:
  deb:
    depends: [passwd]
    scripts:
      postinstall: deploy/package/deb/postinst
      preremove: deploy/package/deb/prerm
      postremove: deploy/package/deb/postrm
  rpm:
    depends: [shadow-utils]
    scripts:
      postinstall: deploy/package/rpm/post
      preremove: deploy/package/rpm/preun
      postremove: deploy/package/rpm/postun

rpm:
  group: Applications/Databases
  buildhost: localhost
