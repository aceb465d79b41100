// Package dnsserver is an authoritative DNS server over UDP and TCP (RFC 1035, RFC 7766).
//
// It answers from the zones that were last set, which readers load without a lock. Other questions are refused unless there is a
// [Config.Fallback]. It never recurses.
//
// responder.go decides the answer. UDP uses one socket per processor and batches with recvmmsg and sendmmsg (udp.go;
// unsafe code is confined to mmsg.go). TCP uses one goroutine per connection (tcp.go). Slow work (transfers, online signing, the
// fallback) runs in a bounded number of goroutines. Plain look-ups do not allocate.
//
// To prevent reflection attacks, UDP answers to unknown sources are at most three times the size of the query and are rate
// limited per network (limit.go), unless a cookie proves the source address (cookie.go, RFC 7873, RFC 9018).
//
// TCP connections are limited in total, for unknown sources and per network. Idle time, write time, waiting queries and query size
// are limited too. Beyond a limit the server closes the connection, drops the query or answers FORMERR.
package dnsserver
