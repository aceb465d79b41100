package file

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/tmpl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// contents produces the contents of files from a desired state.
type contents struct {
	data      tmpl.Data
	secrets   desired.Secrets
	revisions map[string]uint64
}

func newContents(s *desired.State) *contents {
	m := s.Machine
	c := &contents{
		data: tmpl.Data{
			Machine: tmpl.Machine{
				Name: m.GetName(), FQDN: m.GetFqdn(), Index: int(m.GetIndex()), Address: m.GetAddress(), Pool: m.GetPool(), ID: m.GetMachineId(),
			},
			Pool: tmpl.Pool{Name: m.GetPool(), Domain: m.GetDomain()},
			Vars: s.Pool.GetVariables(),
		},
		secrets: s.Secrets, revisions: make(map[string]uint64),
	}
	c.data.Pool.Members = membersOf(s, m.GetPool())
	c.data.Members = func(pool string) []tmpl.Member { return membersOf(s, pool) }
	for _, ref := range s.Pool.GetSecrets() {
		c.revisions[ref.Name] = ref.Revision
	}
	return c
}

// membersOf lists a pool for templates. Members that are being removed are left out, except on such a member itself.
func membersOf(s *desired.State, pool string) (list []tmpl.Member) {
	members := s.Members[pool]
	leaves := pool == s.Machine.GetPool() && slices.ContainsFunc(members, func(m *agentv1.Member) bool { return m.Leaving && m.Index == s.Machine.GetIndex() })
	for _, m := range members {
		if !m.Leaving || leaves {
			list = append(list, tmpl.Member{Name: m.Name, FQDN: m.Fqdn, Index: int(m.Index), Address: m.Address})
		}
	}
	return list
}

// of returns a file's content and a label naming the secrets in it.
func (c *contents) of(ctx context.Context, f *agentv1.File) (content []byte, secret string, err error) {
	switch source := f.Source.(type) {
	case *agentv1.File_Content:
		return source.Content, "", nil
	case *agentv1.File_Secret:
		if content, err = c.secret(ctx, source.Secret); err != nil {
			return nil, "", wrap(err, "cannot write %s", f.Path)
		}
		return content, c.label(source.Secret), nil
	case *agentv1.File_Template:
		return c.render(ctx, f.Path, source.Template)
	}
	return nil, "", nil
}

func (c *contents) render(ctx context.Context, path, template string) ([]byte, string, error) {
	var used []string
	var failed error
	data := c.data
	data.Secret = func(name string) (string, error) {
		value, err := c.secret(ctx, name)
		if err != nil {
			failed = err
			return "", err
		}
		if !slices.Contains(used, name) {
			used = append(used, name)
		}
		return string(value), nil
	}
	content, err := tmpl.Render(template, data)
	switch {
	case failed != nil:
		// Report why the secret is unavailable; the template is not at fault.
		return nil, "", wrap(failed, "cannot render the template of %s", path)
	case err != nil && len(used) > 0:
		// A template's error may quote secret values.
		return nil, "", errs.New(errs.Invalid, "cannot render the template of %s: it fails after it asked for %s", path, c.label(used...))
	case err != nil:
		return nil, "", errs.New(errs.Invalid, "cannot render the template of %s: %w", path, err)
	}
	return content, c.label(used...), nil
}

func (c *contents) secret(ctx context.Context, name string) ([]byte, error) {
	if c.secrets == nil {
		return nil, errs.New(errs.Unavailable, "cannot read secret %s: no server can be asked", name)
	}
	return c.secrets.Secret(ctx, name)
}

// label names secrets and their revisions, without their values.
func (c *contents) label(names ...string) string {
	var parts []string
	for _, name := range names {
		parts = append(parts, fmt.Sprintf("secret %s revision %d", name, c.revisions[name]))
	}
	return strings.Join(parts, ", ")
}

// wrap adds context to an error and keeps its kind and hint.
func wrap(err error, format string, args ...any) error {
	return errs.New(errs.KindOf(err), "%s: %w", fmt.Sprintf(format, args...), err).WithHint("%s", errs.HintOf(err))
}
