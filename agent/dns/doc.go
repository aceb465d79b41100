// Package dns groups the agent's side of DNS, and has no code of its own.
//
// Package stub is the resolver that the machine's programs ask. Package dnsclient sends one query to one server, for the stub and for
// proofs. Of the rest of the agent, they import only package desired. Pointing the machine at the stub is left to resource/resolver.
package dns
