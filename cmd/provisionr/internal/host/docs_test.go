package host

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli"
)

// TestOperationsNamesCommandsThatExist reads every command line of docs/operations.md as the program would: who needs one of them has
// no time for a wrong one.
func TestOperationsNamesCommandsThatExist(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile("(?m)(?:^    (?:[A-Z_]+=\\S+ )?|`)(provisionr [a-z][^`#\n]*)").FindAllStringSubmatch(string(text), -1)
	if len(lines) < 15 {
		t.Fatalf("only %d commands were found", len(lines))
	}
	for _, line := range lines {
		if strings.Contains(line[1], "...") {
			continue // it speaks of several
		}
		s := cli.Streams{In: strings.NewReader(""), Out: t.Output(), Err: t.Output()}
		cmd, args, err := NewRoot(s).Find(strings.Fields(line[1])[1:])
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if err == nil && cmd.Args != nil && !strings.HasSuffix(strings.TrimSpace(line[1]), cmd.Name()) {
			err = cmd.Args(cmd, cmd.Flags().Args())
		}
		if err != nil || !cmd.Runnable() || cmd.HasSubCommands() && len(cmd.Flags().Args()) > 0 {
			t.Errorf("%s: %v", line[1], err)
		}
	}
}
