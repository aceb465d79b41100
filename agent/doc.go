// Package agent is the agent's composition root. It wires together identity, link, cache, convergence, proofs and the
// machine's DNS stub.
//
// Data flows one way. The desired state comes from the cache at startup and from the link whenever the servers have a newer
// one; it is written to disk before it is acted on. It feeds the DNS stub and is turned into a list of resources, which the
// runner converges. A run that changes something triggers new proofs. Changes and proofs go to the outbox, which the link
// drains while a server is reachable. Nothing blocks on a server: without one, the machine still converges, proves its
// assumptions and resolves names.
//
// Files named after a feature mostly connect it. Spot notices are read in facts/reclaim, the hardware for templates in facts/hardware,
// and pending updates in resource/pkg.
//
// An idle agent runs a full check and writes its status file once a minute. It repeats its proofs every five minutes, and
// more often while one of them does not hold.
package agent
