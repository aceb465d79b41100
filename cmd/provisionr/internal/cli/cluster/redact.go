package cluster

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const redacted = "REDACTED"

// The text fields that a support bundle keeps, by name. Every other one is redacted, including fields that are added later.
var (
	// harmlessFields contain names, addresses and keywords.
	harmlessFields = strings.Fields(`action address address6 addresses agent_address agent_endpoints agent_version aliases api_address
		api_endpoints api_version architecture assumption boot_id boot_stage cidr cluster_id cluster_name days default_zone desired_hash
		device distribution dns_address dns_servers domain effect family fqdn from gateway group groups health home id image image_name
		interrupts kernel kind labels last_state leader locale machine machine_id mode name names network network_hosts ntp_servers
		observer on on_failure os_release owner path pool pools ports price_class protocol proven_hash provider provider_id purpose
		raft_address region release reload_on request_id rereads restart_on role roles schedule server_version servers service shell slot ssh_from state
		subnet subnets timezone to type type_name types uid unprovable version vpn vpn_address waves workflow zone zones`)
	// diagnosticFields contain messages, which may quote a redacted value.
	diagnosticFields = strings.Fields(`audit_error backup_error behind cause error expected fault found halted message next paused
		quarantined reason remedy`)
)

var (
	// urlSecrets matches a URL. Its user, path and query can each contain a credential.
	urlSecrets = regexp.MustCompile(`([a-z][a-z0-9]*://)(?:\S*@)?([^\s/?"']+)[^\s"']*`)
	// quotingEvents have a file's diff or a command line in their message.
	quotingEvents = []string{event.DriftRepaired.Reason(), event.AuditDifference.Reason(), event.WorkflowCommand.Reason()}
)

// minQuoted is the minimum length of a redacted line that is also removed where diagnostic fields quote it. Shorter lines would match
// ordinary words.
const minQuoted = 6

// redact edits the API responses of a support bundle in place, removing all text in which users might have put a credential.
func redact(messages []proto.Message) {
	// The first pass redacts each field that is not on an allowlist, and remembers the removed lines.
	removed := map[string]bool{}
	for _, m := range messages {
		rewriteText(m.ProtoReflect(), func(parent proto.Message, field, text string) string {
			_, inFailure := parent.(*provisionrv1.Failure)
			e, inEvent := parent.(*provisionrv1.Event)
			switch {
			case inEvent && field == "message" && slices.Contains(quotingEvents, e.GetReason()):
				return redacted
			case inEvent && slices.Contains([]string{"subject", "notice_target", "notice_key"}, field):
				return text // These name a resource, a target and a notification.
			case slices.Contains(harmlessFields, field), slices.Contains(diagnosticFields, field), inFailure && field == "subject":
				return text
			case inFailure:
				// A failure's evidence is a log. Its lines are not remembered, because one of them is the cause, which must stay readable.
				return redacted
			}
			for line := range strings.Lines(text) {
				if line = strings.TrimSpace(line); len(line) >= minQuoted {
					removed[line] = true
				}
			}
			return redacted
		})
	}
	// The second pass strips URLs, and removes the remembered lines from diagnostic fields.
	var pairs []string
	// In descending order a line comes before its own prefixes, so the replacer removes the longest match.
	for _, line := range slices.Backward(slices.Sorted(maps.Keys(removed))) {
		pairs = append(pairs, line, redacted)
	}
	quotes := strings.NewReplacer(pairs...)
	for _, m := range messages {
		rewriteText(m.ProtoReflect(), func(_ proto.Message, field, text string) string {
			text = withoutURLSecrets(text)
			if !slices.Contains(diagnosticFields, field) {
				return text
			}
			return quotes.Replace(text)
		})
	}
}

// withoutURLSecrets leaves only the scheme and host of each URL in a text.
func withoutURLSecrets(text string) string {
	return urlSecrets.ReplaceAllString(text, "$1$2/"+redacted)
}

// rewriteText replaces every string value in a message, and clears its bytes fields.
func rewriteText(m protoreflect.Message, rewrite func(parent proto.Message, field, text string) string) {
	for field, value := range m.Range {
		rewriteValue := func(v protoreflect.Value) protoreflect.Value {
			switch v := v.Interface().(type) {
			case string:
				return protoreflect.ValueOfString(rewrite(m.Interface(), string(field.Name()), v))
			case []byte:
				return protoreflect.ValueOfBytes(nil)
			case protoreflect.Message:
				rewriteText(v, rewrite)
			}
			return v
		}
		switch {
		case field.IsList():
			for i := range value.List().Len() {
				value.List().Set(i, rewriteValue(value.List().Get(i)))
			}
		case field.IsMap():
			for key, v := range value.Map().Range {
				value.Map().Set(key, rewriteValue(v))
			}
		default:
			m.Set(field, rewriteValue(value))
		}
	}
}
