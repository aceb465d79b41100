package usage

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/moment"
)

// Moment adds a flag whose value is a point in time, such as --since. help is the start of its help text, such as "only calls after". t
// stays zero if the flag is not given.
func Moment(cmd *cobra.Command, t *time.Time, name, help string) {
	cmd.Flags().Var((*momentValue)(t), name, help+" this `TIME`: 2h or 7d ago, 14:30, or 2026-01-31")
}

type momentValue time.Time

func (*momentValue) Type() string { return "time" }

func (v *momentValue) String() string {
	if time.Time(*v).IsZero() {
		return "0"
	}
	return time.Time(*v).Format(time.RFC3339)
}

func (v *momentValue) Set(s string) error {
	if d, err := moment.Duration(s); err == nil && d == 0 {
		*v = momentValue{} // 0 means no limit.
		return nil
	}
	t, err := moment.Parse(s, time.Now())
	*v = momentValue(t)
	return err
}

// withDays makes a duration flag accept days.
type withDays struct{ pflag.Value }

func (v withDays) Set(s string) error {
	d, err := moment.Duration(s)
	if err != nil {
		return err
	}
	return v.Value.Set(d.String())
}

func acceptDays(f *pflag.Flag) {
	if f.Value.Type() != "duration" {
		return
	}
	if f.Value = (withDays{f.Value}); f.DefValue == "0s" {
		f.DefValue = "0" // For a custom type, pflag omits the default from the help if it is "0", but not "0s".
	}
}

// expected describes the values of pflag's types.
var expected = map[string]string{
	"bool": "true or false", "int": "a whole number", "uint16": "a number from 0 to 65535", "uint32": "a whole number from 0 to 4294967295",
	"uint64": "a whole number, 0 or more", "stringToString": "NAME=VALUE", "stringSlice": "values separated by commas",
}

// explainFlagError converts an error of pflag into a clearer error with a hint.
func explainFlagError(cmd *cobra.Command, err error) error {
	// If a subcommand is misspelt, report that instead, because it is the reason why its flags are unknown.
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasSubCommands() && cmd.ValidateArgs(words) != nil {
		return cmd.ValidateArgs(words)
	}
	help := "see " + cmd.CommandPath() + " --help"
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		f := invalid.GetFlag()
		if cause, ok := errors.AsType[*errs.Error](err); ok {
			return errs.New(errs.Invalid, "cannot use --%s: %s", f.Name, cause.Message).WithHint("%s", errs.HintOf(cause))
		}
		if what := expected[f.Value.Type()]; what != "" {
			help = "it takes " + what
		}
		return errs.New(errs.Invalid, "cannot use %q for --%s", invalid.GetValue(), f.Name).WithHint("%s", help)
	}
	if missing, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		_, meaning := pflag.UnquoteUsage(missing.GetFlag())
		return errs.New(errs.Invalid, "cannot use --%s: its value is missing", missing.GetFlag().Name).WithHint("%s", meaning)
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if meant := suggestFlag(cmd, unknown); meant != "" {
			help = "did you mean --" + meant + "?"
		}
	}
	return errs.New(errs.Invalid, "cannot read the command line: %w", err).WithHint("%s", help)
}

// flagSynonyms maps flags that users may know from other commands and programs to the equivalent flag here.
var flagSynonyms = map[string]string{
	"f": "follow", "F": "follow", "w": "follow", "watch": "follow", "follow": "wait", "m": "reason", "message": "reason", "comment": "reason",
	"force": "yes", "auto-approve": "yes", "format": "output", "json": "output", "label": "selector", "labels": "selector", "tail": "lines",
}

func suggestFlag(cmd *cobra.Command, unknown *pflag.NotExistError) string {
	typed := unknown.GetSpecifiedName()
	if name := flagSynonyms[typed]; cmd.Flags().Lookup(name) != nil {
		return name
	}
	if unknown.GetSpecifiedShortnames() != "" {
		return ""
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return text.Nearest(strings.ToLower(typed), names)
}
