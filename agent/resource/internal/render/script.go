package render

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/internal/accounts"
	"github.com/provisionr/provisionr/internal/errs"
)

// Script is the part that the manifest's commands and timers have in common: each runs a script as a user, with an environment.
type Script interface {
	GetName() string
	GetUser() string
	GetEnvironment() map[string]string
	GetRender() bool
}

// ValidateScript checks the values that become paths and variable names.
func ValidateScript(v *desired.Validator, kind string, e Script) {
	v.Each(kind, desired.Name("-"), e.GetName())
	v.Once(kind, e.GetName())
	v.Optional("user of "+kind+" "+e.GetName(), desired.IsAccount, e.GetUser())
	v.Each("variable of "+kind+" "+e.GetName(), desired.AlphanumericOr("_"), slices.Collect(maps.Keys(e.GetEnvironment()))...)
}

// Text renders text as a template if the script has render set, and otherwise returns it unchanged.
func (r *Renderer) Text(ctx context.Context, e Script, text string) (string, error) {
	if !e.GetRender() {
		return text, nil
	}
	rendered, _, err := r.Template(ctx, e.GetName(), text)
	if slices.Contains(rendered, 0) {
		return "", errs.New(errs.Invalid, "a template of %s yields a NUL character", e.GetName()).WithHint("put binary data into a file")
	}
	return string(rendered), err
}

// Environment returns a script's variables as NAME=VALUE, sorted by name.
func (r *Renderer) Environment(ctx context.Context, e Script) (vars []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(e.GetEnvironment())) {
		value, err := r.Text(ctx, e, e.GetEnvironment()[name])
		if err != nil {
			return nil, err
		}
		vars = append(vars, name+"="+value)
	}
	return vars, nil
}

var doubleQuoted = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")

// Assignment quotes NAME=VALUE so that both a shell and EnvironmentFile of systemd.exec(5) read the value as it is.
func Assignment(variable string) string {
	name, value, _ := strings.Cut(variable, "=")
	return name + `="` + doubleQuoted.Replace(value) + `"`
}

// ScriptAccount returns the account that runs a script. A missing one is errs.NotFound.
func ScriptAccount(r *accounts.Reader, e Script) (accounts.User, error) {
	name := cmp.Or(e.GetUser(), "root")
	db, err := r.Load()
	if err != nil {
		return accounts.User{}, err
	}
	user, ok := db.User(name)
	if !ok {
		return user, errs.New(errs.NotFound, "there is no account %s", name).WithHint("list it in users, or list the package that creates it")
	}
	return user, nil
}
