package openstacktest

import (
	"net/http"
	"slices"
)

// rulesKey is the field of a security group that has its rules.
const rulesKey = "security_group_rules"

func (c *Cloud) serveGroups() {
	c.On("GET "+neutronPath+"security-groups", 200, func(*http.Request, Object) any { return Object{"security_groups": c.Groups} })
	c.On("POST "+neutronPath+"security-groups", 201, c.createGroup)
	c.On("DELETE "+neutronPath+"security-groups/{id}", 204, func(r *http.Request, _ Object) any {
		c.Groups = slices.DeleteFunc(c.Groups, hasID(r.PathValue("id")))
		return nil
	})
	c.On("POST "+neutronPath+"security-group-rules", 201, c.createRule)
	c.On("DELETE "+neutronPath+"security-group-rules/{id}", 204, c.deleteRule)
}

func hasID(id any) func(Object) bool {
	return func(o Object) bool { return o["id"] == id }
}

// createGroup creates a security group, which allows all egress by default (Neutron's API reference, "Create security group").
func (c *Cloud) createGroup(_ *http.Request, body Object) any {
	group := body["security_group"].(Object)
	group["id"] = c.NewID("group")
	group[rulesKey] = []Object{
		{"id": c.NewID("rule"), "direction": "egress", "ethertype": "IPv4"},
		{"id": c.NewID("rule"), "direction": "egress", "ethertype": "IPv6"},
	}
	c.Groups = append(c.Groups, group)
	return body
}

func (c *Cloud) createRule(_ *http.Request, body Object) any {
	rule := body["security_group_rule"].(Object)
	at := slices.IndexFunc(c.Groups, hasID(rule["security_group_id"]))
	if at < 0 {
		return Refusal{Status: 404, Message: "Security group does not exist", Type: "SecurityGroupNotFound"}
	}
	rules, _ := c.Groups[at][rulesKey].([]Object)
	if len(rules) >= c.RuleQuota {
		return Refusal{Status: 409, Message: "Quota exceeded for resources: ['security_group_rule'].", Type: "OverQuota"}
	}
	rule["id"] = c.NewID("rule")
	c.Groups[at][rulesKey] = append(rules, rule)
	return body
}

func (c *Cloud) deleteRule(r *http.Request, _ Object) any {
	for _, group := range c.Groups {
		rules, _ := group[rulesKey].([]Object)
		if at := slices.IndexFunc(rules, hasID(r.PathValue("id"))); at >= 0 {
			if c.RuleDeleted != nil {
				c.RuleDeleted(rules[at])
			}
			group[rulesKey] = slices.Delete(rules, at, at+1)
			return nil
		}
	}
	return Refusal{Status: 404, Message: "Security group rule does not exist", Type: "SecurityGroupRuleNotFound"}
}
