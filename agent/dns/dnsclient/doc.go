// Package dnsclient sends one DNS query to one given server, over UDP or TCP.
//
// Messages are passed in wire format: the caller builds the query and parses the response. A response is accepted only if
// it comes from that server and has the query's ID and question (RFC 5452). The caller decides whether to trust it, which
// server to try next, and whether to retry a truncated response over TCP.
//
// Each exchange uses one socket and one buffer (4 KiB for UDP, 64 KiB for TCP), and ends when its context does.
package dnsclient
