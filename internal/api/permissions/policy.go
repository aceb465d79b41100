package permissions

import (
	"encoding/json"
	"fmt"
	"strings"
)

// Account describes the credentials and permissions that the servers need for one kind of provider.
type Account struct {
	// Credentials describes the credentials in messages, after the words "give the servers".
	Credentials string
	// Table lists the permissions. It is empty if the provider has no fine-grained permissions.
	Table Table
	// Format renders rows of the table as a policy or script in the vendor's format. Usage tells the user how to apply that output.
	Format func(Table) string
	Usage  string
}

// Accounts maps each kind of provider, and the libvirt plugin, to its requirements.
var Accounts = map[string]Account{
	"aws": {
		"an instance profile, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", AWS, iamPolicy,
		"Fill in any name in capitals, then: aws iam create-policy --policy-name provisionr --policy-document file://FILE",
	},
	"gce": {
		"an attached service account, or GOOGLE_APPLICATION_CREDENTIALS", GCE, googleRole,
		"Create the role with: gcloud iam roles create provisionr --project PROJECT --file FILE",
	},
	"azure": {
		"a managed identity, or AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET", Azure, azureRoles,
		"Set SUBSCRIPTION, RESOURCE_GROUP and AZURE_CLIENT_ID, and run this in a shell. A new role may take minutes until it can be assigned.",
	},
	"vsphere": {
		"VSPHERE_USER and VSPHERE_PASSWORD", VSphere, vSphereRoles,
		"Assign each role on its object, the folder's propagated. Also assign Read-only on the vCenter and, propagated, on the datacenter.",
	},
	"openstack": {
		"an application credential, in clouds.yaml or the OS_ variables", openStack, applicationCredential,
		"Run this as a user who has these roles in the project. Leave out a role that the cloud lacks.",
	},
	"hetzner": {Credentials: "a Read & Write API token of the project in HCLOUD_TOKEN"},
	"libvirt": {Credentials: "--plugin libvirt=PATH, and a login in the host's group libvirt or a client certificate"},
	"plugin":  {Credentials: "--plugin NAME=PATH, and what that plugin's manual asks for"},
	"qemu":    {Credentials: "root, and the packages qemu-system-x86, qemu-utils, xorriso and e2fsprogs"},
	"local":   {Credentials: "root, and the flag --local"},
	"static":  {},
	"sim":     {},
}

func indentedJSON(v any) string {
	text, _ := json.MarshalIndent(v, "", "  ") // Maps and lists of strings always marshal.
	return string(text) + "\n"
}

func iamPolicy(t Table) string {
	var statements []any
	for _, resource := range t.scopes() {
		statements = append(statements, map[string]any{"Effect": "Allow", "Action": t.At(resource).Names(), "Resource": resource})
	}
	return indentedJSON(map[string]any{"Version": "2012-10-17", "Statement": statements})
}

// googleRole returns the YAML definition of a custom role. It omits actAs and adds a comment instead, because in a project-wide role
// that permission would let the servers act as every service account.
func googleRole(t Table) string {
	inProject := t.where(func(r Row) bool { return r.Scope != Named })
	role := "title: Provisionr\nstage: GA\nincludedPermissions:\n- " + strings.Join(inProject.Names(), "\n- ") + "\n"
	for _, name := range t.At(Named).Names() {
		role += "# Grant " + name + " only on the machines' service account, with roles/iam.serviceAccountUser.\n"
	}
	return role
}

// azureRoles returns a shell script that creates and assigns three roles. One role is not enough, because an assignment grants all of a
// role's actions at its scope. The names include the resource group, because a role's name must be unique in its tenant.
func azureRoles(t Table) string {
	const subscription = "/subscriptions/${SUBSCRIPTION:?}"
	const group = subscription + "/resourceGroups/${RESOURCE_GROUP:?}"
	var definitions, assignments string
	role := func(name, scope string, rows Table) {
		name = "provisionr-${RESOURCE_GROUP:?}-" + name
		definition := indentedJSON(map[string]any{"Name": name, "Actions": rows.Names(), "AssignableScopes": []string{subscription}})
		definitions += "az role definition create --role-definition @- <<END\n" + definition + "END\n"
		assignments += fmt.Sprintf("az role assignment create --assignee \"${AZURE_CLIENT_ID:?}\" --role %q \\\n  --scope %q\n", name, scope)
	}
	role("machines", group, t.At(Own))
	role("catalogue", subscription, t.At(Subscription))
	role("uses", group, t.where(func(r Row) bool { return r.Scope != Own && r.Scope != Subscription }))
	return definitions + assignments + "# Repeat the last one for each network or other resource that pools use in another resource group.\n"
}

func vSphereRoles(t Table) (commands string) {
	for _, object := range t.scopes() {
		lines := append([]string{"govc role.create provisionr-" + strings.ReplaceAll(object, " ", "-")}, t.At(object).Names()...)
		commands += strings.Join(lines, " \\\n  ") + "\n"
	}
	return commands
}

func applicationCredential(t Table) string {
	return "openstack application credential create provisionr --role " + strings.Join(t.Names(), " --role ") + "\n"
}
