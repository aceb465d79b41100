// Package usage gives all commands consistent flags, and helpful errors for mistakes on the command line. It builds these errors from
// each command's Use line, in which words in capitals are placeholders and brackets mark optional parts.
package usage

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
)

// Apply installs this package's error messages in cmd and all its subcommands, and makes their duration flags accept days. Call it
// after the commands have been fully defined.
func Apply(cmd *cobra.Command) {
	cmd.SetFlagErrorFunc(explainFlagError)
	cmd.Flags().VisitAll(acceptDays)
	if accepts := cmd.Args; accepts != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return check(cmd, accepts, args) }
	}
	for _, sub := range cmd.Commands() {
		Apply(sub)
	}
}

// maxRequired is more than the arguments that any command requires.
const maxRequired = 4

// check validates args with accepts, and replaces cobra's generic error with one that names the missing or unexpected argument. It
// finds that argument by trying longer and shorter lists. An error that already has a hint is returned unchanged.
func check(cmd *cobra.Command, accepts cobra.PositionalArgs, args []string) error {
	if err := forgottenFile(cmd, args); err != nil {
		return err
	}
	err := accepts(cmd, args)
	if err == nil || errs.HintOf(err) != "" {
		return err
	}
	// If adding empty arguments makes the list acceptable, an argument is missing.
	for n := len(args) + 1; n <= maxRequired; n++ {
		if accepts(cmd, append(slices.Clone(args), make([]string, n-len(args))...)) == nil {
			return Missing(cmd, firstMissingArg(cmd, len(args)))
		}
	}
	// Otherwise find the longest acceptable prefix. args[n] is then the first unexpected argument.
	n := len(args) - 1
	for n > 0 && accepts(cmd, args[:n]) != nil {
		n--
	}
	switch {
	case n == 0 && cmd.HasSubCommands():
		return Unknown(cmd, args[0])
	case n == 0 && len(cmd.ValidArgs) > 0:
		return usageError(cmd, "%q is not one of %s", args[0], strings.Join(cmd.ValidArgs, ", "))
	}
	return usageError(cmd, "it does not expect %q", args[n])
}

// forgottenFile returns an error if a manifest is passed without -f. A file's extension identifies it, because names of objects have no
// dots.
func forgottenFile(cmd *cobra.Command, args []string) error {
	// Only commands that read manifests have --base.
	if cmd.Flags().Lookup("base") == nil {
		return nil
	}
	if strings.Contains(cmd.Use, "PLAN") && len(args) == 1 && !cmd.Flags().Changed("file") {
		return nil // Only its content tells a saved plan from a manifest.
	}
	takesNames := strings.Contains(cmd.Use, "POOL") || strings.Contains(cmd.Use, "NAME")
	for _, arg := range args {
		isFile := arg == "-" || slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(arg))
		isFolder := strings.HasSuffix(arg, "/") && !cmd.HasSubCommands()
		if !takesNames || isFile || isFolder {
			files, _ := cmd.Flags().GetStringArray("file") // Every command with --base has --file.
			return errs.New(errs.Invalid, "cannot run %s: a manifest needs -f before its name", name(cmd)).
				WithHint("%s -f %s", cmd.CommandPath(), strings.Join(append(files, args...), " -f "))
		}
	}
	return nil
}

// Missing is the error for an argument that is required.
func Missing(cmd *cobra.Command, placeholder string) error {
	return usageError(cmd, "%s is missing", placeholder)
}

func usageError(cmd *cobra.Command, format string, args ...any) error {
	return errs.New(errs.Invalid, "cannot run "+name(cmd)+": "+format, args...).
		WithHint("usage: %s %s\n      for example: %s", cmd.Parent().CommandPath(), cmd.Use, Example(cmd))
}

// name is a command's path without the program.
func name(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

var optional = regexp.MustCompile(`\[[^\[\]]*\](\.\.\.)?`)

// required returns the words that the first form of a command must have after its name.
func required(cmd *cobra.Command) []string {
	use := cmd.Use
	for optional.MatchString(use) {
		use = optional.ReplaceAllString(use, "")
	}
	form, _, _ := strings.Cut(use, " | ")
	return strings.Fields(strings.ReplaceAll(form, "...", ""))[1:]
}

// firstMissingArg returns the placeholder of the first missing argument. given is the number of arguments that the user passed: for
// "scale POOL SIZE" and one argument, the result is SIZE.
func firstMissingArg(cmd *cobra.Command, given int) string {
	words := required(cmd)
	var placeholders []string
	for i, word := range words {
		ofFlag := i > 0 && words[i-1] != "--" && strings.HasPrefix(words[i-1], "-")
		if !ofFlag && !strings.HasPrefix(word, "-") {
			placeholders = append(placeholders, word)
		}
	}
	if cmd.Flags().Changed("selector") && !slices.Contains(placeholders, "KIND") {
		given++ // The selector replaces the first argument.
	}
	if given < len(placeholders) {
		return placeholders[given]
	}
	return "an argument"
}

// samples fill the placeholders of commands that have no example. NAME is looked up by the kind that the command is about.
var samples = map[string]string{
	"POOL": "web", "MACHINE": "web-1", "TARGET": "web-1", "SIZE": "3", "FILE": "cluster.snapshot", "FILE.pub": "id_ed25519.pub", "SERVER": "s1", "USER": "ann",
	"RUN": "patch-7", "REASON": `"not today"`, "ORIGIN": "provisionr.internal", "SERIAL|FILE": "ann.pem", "HOST:PORT": "s1.example.com:7443",
	"KIND": "heap", "debug|info|warn|error": "debug", "DIR": "rundeck", "PROJECT": "ops",
	"zone": "shop", "network": "lab", "provider": "lab", "disk": "lab/vol-1", "user": "ann", "token": "ci", "secret": "db-password",
	"vpn": "office", "vpn-peer": "laptop", "config": "laptop", "delete-peer": "laptop", "workflow": "patch", "context": "prod",
	"cluster": "s3", "record": "www.provisionr.internal",
}

// Example returns one line that shows how a command is used.
func Example(cmd *cobra.Command) string {
	for line := range strings.Lines(cmd.Example) {
		if strings.Contains(line, cmd.CommandPath()) {
			return strings.TrimSpace(line)
		}
	}
	words := []string{cmd.CommandPath()}
	for _, word := range required(cmd) {
		if word == "NAME" {
			word = cmp.Or(samples[cmd.Name()], samples[cmd.Parent().Name()], word)
		}
		words = append(words, cmp.Or(samples[word], word))
	}
	return strings.Join(words, " ")
}

// Unknown is the error for a word that names nothing below a command.
func Unknown(cmd *cobra.Command, word string) error {
	what, names := "command", []string(nil)
	if strings.Contains(cmd.Use, "KIND") {
		what = "kind"
	}
	var spellings []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			names, spellings = append(names, sub.Name()), slices.Concat(spellings, []string{sub.Name()}, sub.Aliases)
		}
	}
	err := errs.New(errs.Invalid, "unknown %s %q for %q", what, word, cmd.CommandPath())
	// The word may name a command elsewhere in the tree. Suggest those commands if there are only a few.
	if paths := pathsTo(cmd.Root(), word); what == "command" && len(paths) > 0 && len(paths) <= 3 {
		return err.WithHint("did you mean `%s`?", strings.Join(paths, "` or `"))
	}
	// A command with the same first word, such as join-token for join, is a better guess than one with similar letters, such as down.
	first, _, _ := strings.Cut(word, "-")
	related := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasPrefix(name+"-", first+"-") })
	if meant := cmp.Or(text.Nearest(word, related), cmp.Or(related...), text.Nearest(word, spellings)); meant != "" {
		return err.WithHint("did you mean `%s %s`?", cmd.CommandPath(), meant)
	}
	if !cmd.HasParent() {
		return err.WithHint("see %s --help", cmd.Name())
	}
	return err.WithHint("the first word after %s is one of: %s", cmd.Name(), strings.Join(names, ", "))
}

// pathsTo finds the commands with a name, anywhere below cmd.
func pathsTo(cmd *cobra.Command, word string) (paths []string) {
	for _, sub := range cmd.Commands() {
		if sub.Name() == word && sub.IsAvailableCommand() {
			paths = append(paths, sub.CommandPath())
		}
		paths = append(paths, pathsTo(sub, word)...)
	}
	return paths
}
