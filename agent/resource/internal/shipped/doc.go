// Package shipped compares the programs and libraries of Debian packages with what the packages shipped.
//
// A [Watch] records the change time of each file, and hashes a file only when that time moves. A file that already differs when its
// package is first seen stays as it is: the package's own scripts may have changed it, or a person before the agent watched it.
package shipped
