// Package sysctl manages kernel parameters, both in the running kernel and in a file that is read at boot.
//
// A write through the machine's /proc/sys raises an inotify event and is repaired at once. The full check finds the rest: values
// that the kernel changes itself, writes through another mount of /proc, and parameters that appear later.
//
// A name may be a pattern, such as net.ipv4.conf.*.rp_filter; an exact name overrides it. A parameter that leaves the manifest
// gets its earlier value back, unless someone else has changed it since. A container can manage only net.*.
package sysctl
