package console

import (
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// These prefixes distinguish a workflow's parameters from the other fields of the forms that start it. Secret parameters are entered on
// the second form, because the values of the first are sent in the URL.
const parameterPrefix, secretPrefix = "p.", "s."

// parameters returns the parameters of a form, without the secret ones.
func (r *request) parameters() map[string]string { return r.fieldsWith(parameterPrefix) }

func (r *request) fieldsWith(prefix string) map[string]string {
	values := map[string]string{}
	for key := range r.Form {
		if name, ok := strings.CutPrefix(key, prefix); ok {
			values[name] = unixLines(r.FormValue(key))
		}
	}
	return values
}

// unixLines converts CRLF to LF, because browsers send every newline in a form field as CRLF.
func unixLines(s string) string { return strings.ReplaceAll(s, "\r\n", "\n") }

// parameterFields returns the fields for a workflow's plain parameters, and for its secret ones.
func parameterFields(spec *provisionrv1.WorkflowSpec, pools []string) (plain, secret []field) {
	for _, p := range spec.GetParameters() {
		f := field{
			Name: parameterPrefix + p.GetName(), Label: p.GetName(), Help: p.GetDescription(),
			Value: p.GetDefault(), Choices: p.GetChoices(), Required: p.Default == nil,
		}
		switch {
		case p.GetType() == "secret":
			if f.Value != "" {
				f.Help = strings.TrimSpace(f.Help + " (leave it empty to use the stored secret " + f.Value + ")")
			}
			f.Name, f.Type = secretPrefix+p.GetName(), "password"
			secret = append(secret, f)
			continue
		case p.GetType() == "boolean":
			checked, _ := text.Truth(f.Value)
			f.Type, f.Value = "checkbox", strconv.FormatBool(checked)
		case p.GetType() == "pool" && len(f.Choices) == 0:
			f.Choices = pools
		case p.GetType() == "number":
			f.Type = "number"
		case p.GetType() == "", p.GetType() == "text": // A one-line input would join pasted lines.
			f.Type = "textarea"
		}
		plain = append(plain, f)
	}
	return plain, secret
}
