// Package doctest gives tests the command lines of the manual, so that they run what the reader sees.
//
// A test names a command by its page and first words, without the program name provisionr: "how-to/servers/keys.md: cluster info". Write such a
// reference as one string literal, because TestEveryCommandHasATest searches the tests' source for them.
package doctest
