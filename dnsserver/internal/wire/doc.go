// Package wire connects messages and record data, which the other packages keep as octets, with github.com/miekg/dns.
//
// Record data passes through the library uninterpreted, so what a zone holds is what gets signed and transferred. Walking a message
// costs time in proportion to its length, because no compression pointer is followed.
package wire
