//go:build linux && !noserver && noclouds

package main

import "github.com/provisionr/provisionr/server/provider"

func clouds() []provider.Kind { return nil }
