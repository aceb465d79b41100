package tmpl

import (
	"slices"
	"strings"
	"text/template/parse"
)

// firstFunctions are the functions of release 0.2.0, those of text/template included. The list never changes.
const firstFunctions = "and call eq ge gt html index js le len lt ne not or print printf println slice urlquery " +
	"join lower members output quote secret upper"

// Newer reports whether a template uses a function or a field that release 0.2.0 lacks. It returns false for a template that does
// not parse. The replay of old logs depends on the results, so they must never change.
func Newer(text string) bool {
	first := strings.Fields(firstFunctions)
	return hasWord(text, func(word parse.Node) bool {
		if function, ok := word.(*parse.IdentifierNode); ok {
			return !slices.Contains(first, function.Ident)
		}
		return selects(word, "CPUs", "MemoryMiB", "Interface", "Zone")
	})
}
