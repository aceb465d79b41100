package desired

import "strings"

// validateChecks checks names and commands. An unknown type of check is accepted here and fails when it runs.
func (s *State) validateChecks() error {
	seen := make(map[string]bool)
	for _, c := range s.Pool.Checks {
		if !isLabel(c.Name) || seen[c.Name] {
			return invalid("check %q (invalid or duplicate)", c.Name)
		}
		for i, word := range c.Command {
			if strings.ContainsRune(word, 0) || i == 0 && word == "" {
				return invalid("command of check %s", c.Name)
			}
		}
		seen[c.Name] = true
	}
	return nil
}
