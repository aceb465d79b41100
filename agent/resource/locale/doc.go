// Package locale sets LANG in /etc/default/locale or /etc/locale.conf (locale.conf(5)) and generates the locale if it is
// missing.
//
// Available locales are read directly from the C library's directories and archive; C, POSIX and C.UTF-8 are built in. When
// the locale leaves the manifest, the original LANG is restored.
package locale
