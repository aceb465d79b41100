// Package shipped compares the installed programs and libraries of Debian packages with the files that the packages shipped.
//
// A [Watch] records the ctime of each file, and hashes a file only when its ctime changes. A file that already differs when its package
// is first seen is not repaired, because the package's own scripts or a person may have changed it on purpose.
package shipped
