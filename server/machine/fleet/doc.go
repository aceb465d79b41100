// Package fleet tracks which member holds each agent's session and routes requests to agents through that member.
//
// This is soft state: each member polls the others for changes every second. If a member is unreachable the view is incomplete, and
// callers must not conclude that its agents are silent.
package fleet
