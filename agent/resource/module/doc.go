// Package module loads kernel modules, now and at every boot, or blocks them. Containers cannot manage modules.
//
// A module marked absent is blocked in the configuration of modprobe(8) and unloaded; if it is in use, it stays until the
// next boot. Options take effect the next time the module is loaded. When a module leaves the manifest, the agent's files
// for it are removed and the module stays loaded.
package module
