# The settings of all packages. tools/release/run appends a package's own file and passes the result to nfpm.
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
maintainer: The Provisionr authors
homepage: https://github.com/provisionr/provisionr
license: Apache-2.0
umask: 0o022
rpm: {buildhost: localhost}
