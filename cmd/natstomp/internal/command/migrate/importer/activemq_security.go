package importer

import (
	"cmp"
	"crypto/rand"
	"path"
	"regexp"
	"slices"
	"strings"
)

// harmlessPlugins matches the plugins that have no effect on logins and permissions.
var harmlessPlugins = regexp.MustCompile(`^((logging|statistics|timeStamping|discardingDLQ|forcePersistencyMode|\w+Trace)Broker|` +
	`redelivery|runtimeConfiguration|traceBrokerPath|\w+DotFile|destinations)Plugin$`)

var resourcesByAttribute = [][2]string{{"queue", queues}, {"topic", topics}}

func (t *translation) translateActiveMQSecurity() {
	var logins, authorization *node
	unknown := t.broker.search("messageAuthorizationPolicy")
	for _, plugins := range t.broker.all("plugins") {
		if plugins.value != "" { // The attribute refers to a bean.
			unknown = append(unknown, plugins)
		}
		for _, n := range plugins.use().children {
			switch {
			case strings.HasSuffix(n.name, "AuthenticationPlugin") && logins == nil:
				logins = n
			case n.name == "authorizationPlugin" && authorization == nil:
				authorization = n
			case !harmlessPlugins.MatchString(n.name):
				unknown = append(unknown, n)
			}
		}
	}
	unknown = slices.Concat(unknown, t.broker.all("property"), logins.all("property"), authorization.all("map", "authorizationMap", "property"))
	for _, n := range t.broker.parent.all("import") {
		isWebConsole := slices.Contains([]string{"jetty.xml", "jetty-spring.xml"}, path.Base(n.peek("resource")))
		if authorization == nil && !isWebConsole {
			unknown = append(unknown, n)
		}
	}
	for _, n := range unknown {
		t.reportAccess(skip(n), "The command cannot tell whether this element restricts access, so it grants no "+
			"permissions. If the element is harmless, remove it from a copy of the file, and run the command again.")
	}
	t.isOpen = logins == nil && authorization == nil && unknown == nil
	t.translateLogins(logins)
	switch {
	case t.isOpen:
		t.reportAccess(nil, "The broker has no authentication, so every client may do everything.")
	case unknown != nil:
	case authorization == nil:
		t.addRule(logins, rule{"*", "*", ">", "*", allow})
	default:
		t.translateAuthorization(authorization)
		for _, n := range logins.find("users").all("authenticationUser") {
			if user, ok := t.users[n.peek("username")]; ok && user.Roles == nil && t.policy.bySubject["*"] != nil {
				t.addRule(n, rule{user.Name, "*", ">", "*", deny}) // In ActiveMQ, "*" stands for any group, not any user.
			}
		}
	}
}

func (t *translation) translateLogins(plugin *node) {
	switch {
	case plugin == nil:
	case plugin.name == "simpleAuthenticationPlugin":
		t.limitPasswords(plugin.all("users", "authenticationUser"))
		for _, n := range plugin.find("users").all("authenticationUser") {
			t.addActiveMQUser(n, n.take("username"), n.take("password"), splitList(n.take("groups")))
		}
		if plugin.use().take("anonymousAccessAllowed") != "true" {
			return
		}
		name := cmp.Or(plugin.take("anonymousUser"), "anonymous")
		if _, exists := t.users[name]; exists {
			t.reportAccess(plugin, "Clients without a login are rejected, because another user has the anonymous user's name.")
			return
		}
		t.addActiveMQUser(plugin, name, rand.Text(), []string{cmp.Or(plugin.take("anonymousGroup"), "anonymous")})
		if _, exists := t.users[name]; exists {
			t.config["auth.default_user"] = name
		}
	case plugin.name == "jaasAuthenticationPlugin", plugin.name == "jaasDualAuthenticationPlugin":
		t.translateJAAS(plugin)
	default:
		t.reportAccess(skip(plugin), "These logins are not translated. "+
			"See https://natstomp.github.io/natstomp/reference/authentication/.")
	}
}

func (t *translation) addActiveMQUser(n *node, name, password string, groups []string) {
	switch text := name + " " + password; {
	case strings.HasPrefix(password, "ENC("):
		t.skipUser(n, name, "the password is encrypted")
	case n.line > 0 && (strings.Contains(text, "${") || strings.Contains(text, "#{") || strings.HasPrefix(password, "#")):
		t.skipUser(n, name, "the name or password refers to a bean, or to a placeholder that is not in credentials.properties")
	default:
		t.addUser(n, name, password, groups)
	}
}

var (
	jaasComment = regexp.MustCompile(`("[^"]*")|(?s:/\*.*?\*/)|//.*`)
	jaasModule  = regexp.MustCompile(`^\s*org\.apache\.activemq\.jaas\.PropertiesLoginModule\s+(\w+)([^;]*);\s*(\S?)`)
	jaasFile    = regexp.MustCompile(`jaas\.properties\.(user|group)\s*=\s*"?(?:[^"\s]*/)?([^"\s]+)`)
)

// translateJAAS translates the users of a PropertiesLoginModule, if that module alone can accept a login.
func (t *translation) translateJAAS(plugin *node) {
	names := map[string]string{"user": "*user*.properties", "group": "*group*.properties"}
	domain := cmp.Or(plugin.use().take("configuration"), "activemq-domain")
	if config := t.fileNamed("*.config").use(); config == nil {
		t.reportAccess(plugin, "Without login.config, the command assumes that the users file alone decides about logins.")
	} else {
		var module []string
		for entry := range strings.SplitSeq(jaasComment.ReplaceAllString(config.value, "$1"), "};") {
			if name, modules, _ := strings.Cut(entry, "{"); strings.Trim(name, "\" \t\r\n") == domain {
				module = jaasModule.FindStringSubmatch(modules)
			}
		}
		if module == nil || module[3] != "" && module[1] != "sufficient" || strings.Contains(module[2], "algorithm") {
			t.reportAccess(config, "No user is translated. The domain must start with a PropertiesLoginModule with plain "+
				"passwords. If other modules follow, its flag must be sufficient. For LDAP, see auth.ldap.")
			return
		}
		if module[3] != "" {
			t.reportAccess(config, "The login modules after the first are not translated.")
		}
		names = map[string]string{}
		for _, option := range jaasFile.FindAllStringSubmatch(module[2], -1) {
			names[option[1]] = option[2]
		}
	}
	users, groups := t.fileNamed(cmp.Or(names["user"], "user")), t.fileNamed(cmp.Or(names["group"], "group"))
	if users == nil || groups == nil || users == groups {
		t.reportAccess(plugin, "No user is translated. Give the command both the users file and the groups file.")
		return
	}
	groupsByUser := map[string][]string{}
	for _, n := range users.children {
		groupsByUser[n.name] = nil
	}
	for _, group := range groups.use().children {
		for name := range strings.SplitSeq(group.use().value, ",") { // ActiveMQ keeps the spaces around a name.
			switch earlier, isUser := groupsByUser[name]; {
			case name != strings.TrimSpace(name):
				t.reportAccess(group, "As in ActiveMQ, a name with spaces around it does not count as a member of the group.")
			case !isUser && name != "":
				t.reportAccess(group, "A member of the group is not in the users file. Quotes count as a part of a name.")
			case !slices.Contains(earlier, group.name):
				groupsByUser[name] = append(earlier, group.name)
			}
		}
	}
	t.limitPasswords(users.children)
	for _, n := range users.use().children {
		t.addActiveMQUser(n.use(), n.name, n.value, groupsByUser[n.name])
	}
}

func (t *translation) translateAuthorization(plugin *node) {
	m := plugin.find("map").find("authorizationMap")
	if m == nil || m.find("groupClass") != nil {
		t.reportAccess(skip(plugin), "No permission is granted. The command needs an authorizationMap that lists "+
			"its entries in this file and has no groupClass.")
		return
	}
	if n := m.find("defaultEntry").find("authorizationEntry"); n != nil {
		t.translateEntry(n, queues, ">")
		t.translateEntry(n, topics, ">")
	}
	for _, n := range m.find("authorizationEntries").all("authorizationEntry") {
		for _, r := range resourcesByAttribute {
			if n.find("queue") == nil || n.find("topic") == nil {
				t.translateEntry(n, r[1], n.peek(r[0]))
			}
		}
	}
	t.reportAccess(nil, "A subscription to topics with a wildcard needs one rule that covers all matching topics. "+
		"A subscription to queues with a wildcard is always accepted, and skips the queues that the client may not read.")
}

// translateEntry adds the rules of an authorizationEntry for a list of destinations.
func (t *translation) translateEntry(n *node, resource, destinations string) {
	for _, name := range splitList(destinations) {
		patterns := activeMQPatterns(name)
		switch {
		case t.err != nil:
			return
		case slices.ContainsFunc(n.children, func(c *node) bool {
			return c.line > 0 || !slices.Contains([]string{"queue", "topic", read, write, "admin"}, c.name)
		}):
			t.reportAccess(skip(n), "The entry grants nothing, because it has settings other than queue, topic, read, write and admin.")
			return
		case resource == topics && strings.HasPrefix(name, "ActiveMQ.Advisory"):
			t.reportAccess(skip(n), "natstomp has no advisory topics, and clients need no permission for them.")
			continue
		case patterns == nil:
			t.reportAccess(skip(n), "A name grants nothing if it has a slash, a placeholder, an empty part or a misplaced wildcard.")
		}
		for _, action := range []string{read, write} {
			for _, group := range splitList(skip(n).peek(action)) {
				subject := "role:" + group
				if group == "*" {
					subject = "*"
				} else if strings.Contains(group, "${") {
					t.reportAccess(n, "credentials.properties does not define the placeholder for a group.")
				}
				for _, pattern := range patterns {
					t.addRule(n, rule{subject, resource, pattern, action, allow})
				}
			}
		}
	}
}

// restrictAliases denies the destinations that a rule matches only because natstomp spells their names differently.
// For example, "a/b" becomes "a.b". The rule "a.>" matches the new name, but did not match the old one.
func (t *translation) restrictAliases() {
	t.broker.walk(func(n *node) {
		for _, r := range resourcesByAttribute {
			if n.name != r[0] {
				continue
			}
			for _, name := range splitList(cmp.Or(n.value, n.peek("physicalName"), n.peek("name"))) {
				channel := t.parse("", "/queue/"+name)
				if channel == name || channel == "" || t.err != nil {
					continue
				}
				t.reportAccess(cmp.Or(n.find("physicalName"), n).parent, "In natstomp, the destination is called "+channel+", and the rules for that name apply.")
				name = strings.Join(strings.FieldsFunc(name, func(c rune) bool { return c == '.' }), ".")
				for _, rule := range t.policy.covering(scope{resource: r[1]}, channel) {
					if !t.policy.allows(rule.subject, r[1], name, rule.action) {
						t.restrict(rule, channel, "In ActiveMQ, the entry does not match the name "+name+".")
					}
				}
			}
		}
	})
}
