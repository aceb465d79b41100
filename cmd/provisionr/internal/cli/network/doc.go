// Package network has the commands dns, vpn and reach.
package network
