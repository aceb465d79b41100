//go:build linux

// Package bake is all that the agent does on a baking machine: it installs a recipe, removes what no two machines may share, reports,
// and powers the machine off. It never joins the cluster.
//
// The machine's own identity is at known paths (paths.go). What packages generate is not, so every file that the installation has written
// must be explained: it has the content of a packaged file, or is a known index or cache. The package that wrote any other file is
// purged, and each machine installs it for itself. If such a file is left even then, the bake fails. See ADR 23.
package bake
