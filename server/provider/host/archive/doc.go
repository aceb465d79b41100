// Package archive gives access to the Debian package archive through the mirrors in this host's apt configuration. It provides a
// caching proxy for machines, and builds root file systems through the same cache.
package archive
