// Package dnsserver is an authoritative DNS server over UDP and TCP (RFC 1035, RFC 7766).
//
// A [Server] answers from an immutable set of zones, built with package zone. The set can be replaced while the server runs, and
// queries read it without a lock. Queries for other names are refused unless [Config.Fallback] is set. The server never recurses.
//
// # Limits
//
// A source address is "known" if [Config.Known] accepts it. To prevent reflection attacks, UDP responses to unknown sources are at most
// three times the size of the query and are rate limited per network (limit.go). A client is exempt if it proves its address with a DNS
// cookie (cookie.go, RFC 7873, RFC 9018).
//
// The number of TCP connections is limited in total, for all unknown sources together, and per unknown network. Idle time, write time,
// pending queries and query size are limited too. When a limit is exceeded, the server closes the connection, drops the query or
// answers FORMERR.
//
// # Implementation
//
// responder.go decides how to answer a query. UDP uses one socket per processor and batches with recvmmsg and sendmmsg (udp.go; unsafe
// code is confined to mmsg.go). TCP uses one goroutine per connection (tcp.go). Slow work (transfers, online signing, the fallback)
// runs in a bounded number of goroutines. Plain lookups do not allocate.
package dnsserver

//test:run race
