// Package agent is the program that runs on each machine. It wires together the machine's identity, the link (the connection to a
// server), the cache of the desired state, convergence, proofs and the machine's DNS stub resolver.
//
// Data flows one way. The desired state comes from the cache at startup and from the link whenever the servers have a newer one; it is
// written to disk before it is acted on. It feeds the DNS stub and is turned into a list of resources, such as packages and files. The
// runner converges the resources: in each run it checks them and fixes those that differ. A run that changes something triggers new
// proofs, which are observations that the machine really is as the manifest describes it. Changes and proofs are queued in the outbox,
// and the link sends them while a server is reachable. Nothing blocks on a server: without one, the machine still converges, proves its
// assumptions and resolves names.
//
// Files named after a feature mostly contain only its wiring. Spot notices are read in facts/reclaim, the hardware for templates in
// facts/hardware, and pending updates in resource/pkg.
//
// An idle agent runs a full check and writes its status file once a minute. It repeats its proofs every five minutes, and more often
// while an assumption is not proven.
package agent

//test:run race
