// Package law contains tests that enforce the repository's conventions, above all the "import law": the rules about which packages may
// import which. docs/ARCHITECTURE.md explains them.
package law

//test:run ci
