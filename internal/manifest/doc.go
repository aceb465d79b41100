// Package manifest is the room that owns what manifests mean: decoding, validation, composition, templates, firewall rules and schedules.
//
// May import the rooms: text, machine.
package manifest
