//go:build linux && !noserver && noclouds

package main

import "github.com/provisionr/provisionr/server/provider"

// clouds returns no cloud providers, because the build tag noclouds leaves out their SDKs. See clouds.go for the full list.
func clouds() []provider.Kind { return nil }
