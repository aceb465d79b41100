package notify

import (
	"bytes"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
)

// formatOf chooses a format by the host of a webhook. Mattermost runs on its users' own hosts, so it has to be named.
func formatOf(u *url.URL) Format {
	switch {
	case inDomain(u, "chat.googleapis.com"):
		return GoogleChat
	case isPowerAutomateHost(u), inDomain(u, "webhook.office.com"):
		return Teams
	case inDomain(u, "hooks.slack.com", "hooks.slack-gov.com") && strings.HasPrefix(u.Path, "/services/"):
		return Slack // The other paths start Slack's workflows, whose authors choose the fields.
	case inDomain(u, "discord.com", "discordapp.com") && !strings.HasSuffix(u.Path, "/slack"):
		return Discord
	case inDomain(u, "discord.com", "discordapp.com"):
		return Slack
	}
	return JSON
}

// isPowerAutomateHost reports whether a URL belongs to Microsoft's workflow services. They run both Teams workflows, which need a card,
// and users' own workflows, which read the JSON format.
func isPowerAutomateHost(u *url.URL) bool {
	return inDomain(u, "api.powerplatform.com", "logic.azure.com")
}

func inDomain(u *url.URL, domains ...string) bool {
	host := "." + strings.ToLower(u.Hostname())
	return slices.ContainsFunc(domains, func(domain string) bool { return strings.HasSuffix(host, "."+domain) })
}

type object = map[string]any

// chat is the format of a chat service. Notices quote users and machines, so their text must become neither markup nor a mention.
type chat struct {
	// limit bounds the request's body in bytes, which keeps it within a limit on the characters of the message too.
	limit int
	// message returns the body for a text and a link, which may be empty.
	message func(text, link string) object
}

func chatOf(f Format) (c chat, ok bool) {
	switch f {
	case Slack: // It splits a longer text into several messages.
		return chat{4000, slackMessage}, true
	case Teams: // It takes 28 KB, including what it adds itself.
		return chat{12000, teamsMessage}, true
	case GoogleChat: // It refuses unknown fields, and more than 32,000 bytes.
		return chat{30000, fencedMessage}, true
	case Mattermost: // It splits a text of more than 16,383 characters.
		return chat{16000, fencedMessage}, true
	case Discord: // It refuses more than 2,000 characters.
		return chat{2000, discordMessage}, true
	}
	return chat{}, false
}

// encode renders a notice. If it is too long, its middle is left out: the start says what happened, and the end what to do.
func (c chat) encode(n Notice) []byte {
	link := n.URL
	n.URL = ""
	whole := []rune(strings.TrimSpace(n.Text()))
	data := marshal(c.message(string(whole), link))
	for keep := min(len(whole), c.limit) / 2; len(data) > c.limit && keep > 0; keep = keep * 9 / 10 {
		data = marshal(c.message(string(whole[:keep])+"\n[...]\n"+string(whole[len(whole)-keep:]), link))
	}
	return data
}

// marshal encodes a value that consists of strings, numbers, lists and objects, which cannot fail.
func marshal(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v)
	return b.Bytes()
}

// slackMessage escapes the three characters with which Slack writes mentions and links.
func slackMessage(text, link string) object {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	return object{"text": strings.TrimSpace(escape.Replace(text + "\n" + link)), "mrkdwn": false, "unfurl_links": false}
}

// fenced puts a text into a code block that it cannot end. A space of zero width defuses <users/all> and <!channel>, which are
// replaced before the markup is read.
func fenced(text, link string) string {
	defuse := strings.NewReplacer("```", "'''", "<", "<\u200b")
	return strings.TrimSpace("```\n" + defuse.Replace(text) + "\n```\n" + link)
}

func fencedMessage(text, link string) object { return object{"text": fenced(text, link)} }

func discordMessage(text, link string) object {
	return object{"content": fenced(text, link), "allowed_mentions": object{"parse": []string{}}}
}

// teamsMessage returns an Adaptive Card, without which a workflow of Teams posts nothing. A TextRun, unlike a TextBlock, is not
// read as Markdown.
func teamsMessage(text, link string) object {
	var lines []object
	for line := range strings.Lines(text) {
		if line = strings.TrimRight(line, "\r\n"); line != "" {
			lines = append(lines, object{"type": "RichTextBlock", "spacing": "Small", "inlines": []object{{"type": "TextRun", "text": line}}})
		}
	}
	card := object{
		"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2",
		"body": lines, "msteams": object{"width": "Full"},
	}
	if link != "" {
		card["actions"] = []object{{"type": "Action.OpenUrl", "title": "Open in the console", "url": link}}
	}
	attachment := object{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}
	return object{"type": "message", "attachments": []object{attachment}}
}
