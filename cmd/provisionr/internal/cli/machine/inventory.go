package machine

import (
	"context"
	"encoding/json"
	"maps"
	"strings"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/session"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
)

// NewInventory returns the command `inventory`.
func NewInventory(o *session.Options) *cobra.Command {
	var host string
	var vpn bool
	cmd := &cobra.Command{
		Use:   "inventory [--list | --host MACHINE]",
		Short: "Print the machines as an Ansible inventory",
		Long: `Print the machines in the format of an Ansible inventory script, with the groups pool_NAME, role_NAME,
phase_NAME and label_KEY_VALUE.

The command also does what "provisionr ssh setup" does, and the inventory refers to those files.
Ansible therefore logs in with your certificate and verifies host keys without further settings.`,
		Example: `  printf '#!/bin/sh\nexec provisionr inventory "$@"\n' > inventory && chmod +x inventory
  ansible -i inventory pool_web -m ping`,
		Args: cobra.NoArgs,
		RunE: o.Run(func(ctx context.Context, c *session.Client, _ []string) error {
			config, hosts, err := setUpSSH(ctx, c, vpn)
			if err != nil {
				return err
			}
			variables, groups := map[string]any{}, map[string][]string{}
			for _, h := range hosts {
				name := findings.Name(h.machine)
				variables[name] = h.ansibleVariables(config)
				for _, group := range h.ansibleGroups() {
					groups[group] = append(groups[group], name)
				}
			}
			out := json.NewEncoder(o.Streams.Out)
			out.SetIndent("", "  ")
			if host != "" {
				if variables[host] == nil {
					return errs.New(errs.NotFound, "cannot find machine %q in the inventory", host)
				}
				return out.Encode(variables[host])
			}
			inventory := map[string]any{"_meta": map[string]any{"hostvars": variables}}
			for group, names := range groups {
				inventory[group] = map[string]any{"hosts": names}
			}
			return out.Encode(inventory)
		}),
	}
	cmd.Flags().Bool("list", true, "print all groups and machines")
	cmd.Flags().StringVar(&host, "host", "", "print the variables of one machine")
	cmd.Flags().BoolVar(&vpn, "vpn", false, "use the machines' addresses in their VPN")
	return cmd
}

// ansibleVariables returns the host's variables for the inventory. They exclude free text and anything that an agent reported, because
// Ansible evaluates variables as templates.
func (h sshHost) ansibleVariables(sshConfig string) map[string]any {
	spec, labels := h.machine.GetSpec(), map[string]string{}
	maps.Copy(labels, h.pool.GetMetadata().GetLabels())
	variables := map[string]any{
		"ansible_host": spec.GetFqdn(), "ansible_ssh_common_args": "-F " + text.ShellQuote(sshConfig),
		"provisionr_id": h.machine.GetMetadata().GetName(), "provisionr_pool": spec.GetPool(), "provisionr_index": spec.GetIndex(),
		"provisionr_provider": spec.GetProvider(), "provisionr_address": h.address, "provisionr_labels": labels,
	}
	if h.port != port.SSH {
		variables["ansible_port"] = h.port
	}
	return variables
}

func (h sshHost) ansibleGroups() []string {
	groups := []string{"pool_" + h.machine.GetSpec().GetPool(), "phase_" + render.EnumText(h.machine.GetStatus().GetPhase())}
	for _, role := range h.pool.GetSpec().GetRoles() {
		groups = append(groups, "role_"+role)
	}
	for key, value := range h.pool.GetMetadata().GetLabels() {
		groups = append(groups, "label_"+key+"_"+value)
	}
	identifier := strings.NewReplacer("-", "_", ".", "_", "/", "_")
	for i, group := range groups {
		groups[i] = identifier.Replace(group)
	}
	return groups
}
