// Package manifest groups the packages that define the meaning of manifests: decoding, validation, composition, templates, firewall
// rules and schedules. They form a room, which is a layer of the code with restricted imports.
//
// May import the rooms: text, machine.
package manifest
