// Package prove verifies the assumptions that a manifest makes about a machine, such as "nginx is running". It also verifies those
// assumptions about the machine's peers that can only be observed from outside. The result of one verification is called a proof.
//
// A proof states what was expected, what was found and how to fix it. It is proven, failed or unprovable. Unprovable means
// that the answer is not available now or on this machine: no time server responds, a peer is not up yet, or the kernel
// belongs to the host.
//
// agentv1.Proof_Name lists all proofs. This package runs them, and has those that belong to no resource: the operating system, names,
// and the probes of peers. Each resource's package has its own [Proof].
//
// A resource's own check can fail a proof, but wherever possible the proof also consults an independent source: dpkg's
// database, /proc, the kernel's interfaces and routes, a file's hash.
//
// Names are resolved forward and in reverse through every source that could disagree: the agent's stub, the servers in
// resolv.conf, the cluster's servers, and the lookup order of ordinary programs (/etc/hosts first). A silent port counts as
// blocked only if another port responds, because a dead machine is silent too.
//
// A proof's text changes only when the machine does (measurements are bucketed), so only changes are reported. A full set
// finishes within [Timeout], except for a slow sshd, time daemon or name server and a Hadoop installation. In a pool of more than 20
// members, each machine probes only its 4 successors in the ring of slots.
//
// Rounds of proofs in quick succession may reuse the results of slow probes, such as those of sshd or a peer's blocked port: see [Recent].
//
// Subpackage hadoop has the proofs of the Hadoop profile, health runs the checks that a pool's owner defines, and timedaemon finds
// the time source that the clock follows.
package prove
