// Package link is the agent's connection to the servers. It joins the cluster, maintains one session stream, renews the
// certificate and delivers reports.
//
// One loop owns the connection. It tries every address that each endpoint currently resolves to. After a round without
// success it waits 0.2 s, doubling up to 60 s, minus a jitter of up to half. Unless a server refused the machine, the wait is also
// at most 2 s or half of the outage so far, whichever is longer.
//
// A session has one goroutine that receives, one that sends, and one for each command or verification; all of them exit
// before the session ends.
//
// The send queue holds 64 messages and blocks when full. At most 16 commands, 4 verifications and 64 other requests run at
// once; more are rejected. Output is sent in chunks of at most 32 KiB. Reports are merged, not queued: see [Outbox].
//
// Subpackage identity stores the key, certificate and trusted roots with which it connects.
package link

//test:run race
