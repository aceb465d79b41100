// Package routes decides how machines in two places reach each other, and refuses changes that leave a pool without a route.
//
// It is pure, and judges what the manifests say. Whether packets arrive is proven by each machine that moves, before the old one goes.
//
// Only pools that are in several places are judged. Others may refer to each other across networks of which nothing is declared.
package routes
