// Package server runs one Provisionr server, which is called a member of its cluster. It is the composition root: it only wires the
// components together.
//
// [Run] starts Raft and cluster membership (package cluster), then the providers, then the agent port, DNS and the API, and finally the
// control loops once the state has caught up. At shutdown a leader first transfers its leadership. Then the components stop, and the
// Raft log is closed last.
//
// A member's data directory contains identity/ (key, certificate, sealing key, member identity), raft/ (log and snapshots), audit/ and
// the providers' local data.
package server

//test:run race
