package host

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "write the generated part of docs/reference/commands.md anew")

const (
	referencePage = "../../../../docs/reference/commands.md"
	// referenceMark separates the page's introduction from its generated part.
	referenceMark = "<!-- The rest of this page is written by `make generate` from the help texts. -->\n"
)

// TestCommandReference checks that docs/reference/commands.md matches the help texts, or rewrites it with -update. The generator is a
// test so that it adds nothing to the program.
func TestCommandReference(t *testing.T) {
	t.Setenv("PROVISIONR_CONTEXT", "") // It is a flag's default.
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	introduction, _, _ := strings.Cut(string(page), referenceMark)
	want := introduction + referenceMark + commandReference(commandTree())
	if *update {
		if err := os.WriteFile(referencePage, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Error("docs/reference/commands.md is not current: run make generate")
	}
}

func TestHelpTextAsMarkdown(t *testing.T) {
	got := cell(`Run "provisionr cp -y" on <b> | *.yaml with --to, or s3://B[/P].`)
	if want := "Run `provisionr cp -y` on \\<b> \\| \\*.yaml with `--to`, or `s3://B[/P]`."; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// tabled names the commands whose subcommands are so alike that one table describes them.
var tabled = []string{"get", "delete", "completion"}

// reference collects Markdown.
type reference struct {
	strings.Builder
	aliases [][]string
}

func commandReference(root *cobra.Command) string {
	r := &reference{}
	groups := append(slices.Clone(root.Groups()), &cobra.Group{Title: "Additional commands:"})
	in := func(g *cobra.Group) []*cobra.Command {
		return slices.DeleteFunc(slices.Clone(root.Commands()), func(c *cobra.Command) bool { return c.GroupID != g.ID })
	}
	r.block("## Index")
	for _, g := range groups {
		var rows [][]string
		for _, c := range in(g) {
			rows = append(rows, []string{link(c, c.Name()), cell(c.Short), strings.Join(subcommandLinks(c), ", ")})
		}
		r.table(rows, strings.TrimSuffix(g.Title, ":"), "Purpose", "Subcommands")
	}
	r.block("## Global flags")
	r.flags(flagRows(root.PersistentFlags()))
	for _, g := range groups {
		r.block("## " + strings.TrimSuffix(g.Title, ":"))
		for _, c := range in(g) {
			r.command(c, "###")
		}
	}
	r.block("## Aliases")
	r.block("These names keep working, with the flags of the command that they stand for.")
	r.table(r.aliases, "Alias", "Stands for")
	return r.String()
}

func subcommandLinks(c *cobra.Command) (links []string) {
	for _, sub := range c.Commands() {
		if slices.Contains(tabled, c.Name()) {
			links = append(links, sub.Name())
		} else if !sub.Hidden {
			links = append(links, link(sub, sub.Name()))
		}
	}
	return links
}

// shortPath is a command's path without the program's name.
func shortPath(c *cobra.Command) string { return strings.TrimPrefix(c.CommandPath(), "provisionr ") }

func link(c *cobra.Command, text string) string {
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(shortPath(c), " ", "-"))
}

func (r *reference) command(c *cobra.Command, heading string) {
	parent := c.Parent().CommandPath() + " "
	for _, name := range c.Aliases {
		r.aliases = append(r.aliases, []string{"`" + parent + name + "`", "`" + c.CommandPath() + "`"})
	}
	r.block(heading + " " + shortPath(c))
	if !c.HasSubCommands() || c.HasAvailableLocalFlags() {
		r.block("    " + parent + strings.ReplaceAll(c.Use, " | "+c.Name()+" ", "\n    "+c.CommandPath()+" "))
	}
	r.text(cmp.Or(c.Long, c.Short+"."))
	if slices.Contains(tabled, c.Name()) && c.HasSubCommands() {
		r.ownFlags(c)
		r.subcommandTable(c)
		return
	}
	r.ownFlags(c)
	if c.Example != "" {
		r.text("Examples:\n\n" + c.Example)
	}
	for _, sub := range c.Commands() {
		r.command(sub, "####")
	}
}

// ownFlags lists a command's flags. If it shares most of them with its parent, it lists only the differences.
func (r *reference) ownFlags(c *cobra.Command) {
	rows, parent := flagRows(c.LocalNonPersistentFlags()), flagRows(c.Parent().LocalNonPersistentFlags())
	own := slices.DeleteFunc(slices.Clone(rows), func(row flagRow) bool { return slices.Contains(parent, row) })
	if len(own) >= len(rows)/4 {
		r.flags(rows)
		return
	}
	others := "It takes the flags of " + link(c.Parent(), shortPath(c.Parent()))
	for _, row := range parent {
		if !slices.ContainsFunc(rows, func(o flagRow) bool { return o.name == row.name }) {
			others += ", without " + row.name
		}
	}
	r.block(others + ". These differ:")
	r.flags(own)
}

func (r *reference) subcommandTable(c *cobra.Command) {
	var commands [][]string
	var flags []flagRow
	takenBy := map[flagRow][]string{}
	for _, sub := range c.Commands() {
		purpose := cell(sub.Short)
		if len(sub.Aliases) > 0 {
			purpose += " (also written `" + strings.Join(sub.Aliases, "`, `") + "`)"
		}
		commands = append(commands, []string{"`" + c.CommandPath() + " " + sub.Use + "`", purpose})
		for _, row := range flagRows(sub.LocalNonPersistentFlags()) {
			if takenBy[row] = append(takenBy[row], sub.Name()); len(takenBy[row]) == 1 {
				flags = append(flags, row)
			}
		}
	}
	for i, row := range flags {
		if len(takenBy[row]) < len(commands) {
			flags[i].meaning += " (for " + strings.Join(takenBy[row], ", ") + ")"
		}
	}
	slices.SortStableFunc(flags, func(a, b flagRow) int { return cmp.Compare(a.name, b.name) })
	r.table(commands, "Command", "Purpose")
	r.flags(flags)
}

// flagRow holds the cells that describe a flag.
type flagRow struct{ name, value, byDefault, meaning string }

var (
	describedDefault = regexp.MustCompile(` \(default: (.*)\)`)
	zeroDefaults     = []string{"", "false", "0", "0s", "[]"}
	zeroUnits        = strings.NewReplacer("h0m0s", "h", "m0s", "m")
	// valueNames replaces the names of Go types.
	valueNames = map[string]string{
		"bool": "", "stringSlice": "list", "stringArray": "string, repeatable", "stringToString": "list of pairs",
		"int": "number", "uint": "number", "uint16": "number", "uint32": "number", "uint64": "number",
	}
)

func flagRows(flags *pflag.FlagSet) (rows []flagRow) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		row := flagRow{name: "`--" + f.Name + "`", value: f.Value.Type()}
		if f.Shorthand != "" {
			row.name += ", `-" + f.Shorthand + "`"
		}
		if name, ok := valueNames[row.value]; ok {
			row.value = name
		}
		if m := describedDefault.FindStringSubmatch(f.Usage); m != nil {
			row.byDefault = cell(m[1])
		} else if !slices.Contains(zeroDefaults, f.DefValue) {
			row.byDefault = "`" + zeroUnits.Replace(f.DefValue) + "`"
		}
		row.meaning = cell(strings.TrimSuffix(describedDefault.ReplaceAllString(f.Usage, ""), " (repeatable)"))
		rows = append(rows, row)
	})
	return rows
}

func (r *reference) flags(flags []flagRow) {
	var rows [][]string
	for _, f := range flags {
		rows = append(rows, []string{f.name, f.value, f.byDefault, f.meaning})
	}
	r.table(rows, "Flag", "Value", "Default", "Meaning")
}

func (r *reference) block(text string) { r.WriteString("\n" + text + "\n") }

func (r *reference) table(rows [][]string, header ...string) {
	if len(rows) == 0 {
		return
	}
	r.block("| " + strings.Join(header, " | ") + " |\n|" + strings.Repeat("---|", len(header)))
	for _, row := range rows {
		r.WriteString("| " + strings.Join(row, " | ") + " |\n")
	}
}

var (
	// literal matches code, a command in quotes, a URL, a flag with what precedes it, or a character that Markdown would interpret.
	literal = regexp.MustCompile("`[^`]+`" + `|"[a-z-][^"]*"|\b(?:https://|s3://|mailto:)\S*[^\s.,;]|(?:^|[ (])--?[a-z][a-z-]*|[<*~$\[\\]`)
	// unbreakable matches a word, or code with spaces in it.
	unbreakable = regexp.MustCompile("(?:`[^`]+`|\\S)+")
)

// text writes a help text. Indented paragraphs keep their layout, and the others are wrapped anew.
func (r *reference) text(help string) {
	for paragraph := range strings.SplitSeq(strings.Trim(help, "\n"), "\n\n") {
		if strings.HasPrefix(paragraph, "  ") {
			r.block("  " + strings.ReplaceAll(paragraph, "\n", "\n  "))
			continue
		}
		var lines []string
		for _, word := range unbreakable.FindAllString(markdown(strings.ReplaceAll(paragraph, "\n", " ")), -1) {
			if last := len(lines) - 1; last >= 0 && len(lines[last])+len(word) < 140 {
				lines[last] += " " + word
			} else {
				lines = append(lines, word)
			}
		}
		r.block(strings.Join(lines, "\n"))
	}
}

func markdown(text string) string {
	return literal.ReplaceAllStringFunc(text, func(m string) string {
		if len(m) == 1 {
			return `\` + m
		}
		code := strings.TrimLeft(m, " (")
		return strings.TrimSuffix(m, code) + "`" + strings.Trim(code, "`\"") + "`"
	})
}

func cell(text string) string { return strings.ReplaceAll(markdown(text), "|", `\|`) }
