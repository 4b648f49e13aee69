package importer

import (
	"cmp"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/textfile"
	"github.com/natstomp/natstomp/router"
)

// SubscriptionPrefix starts the name of the queue that RabbitMQ gives each STOMP subscription to a topic or an
// exchange.
const SubscriptionPrefix = "stomp-subscription"

// subscriptionQueue is an example of such a name.
const subscriptionQueue = SubscriptionPrefix + "-x7Kq2mZp0TfB9wLcV4nRdA"

var (
	supportedHashes  = regexp.MustCompile(`^(rabbit_password_hashing_sha(256|512))?$`)
	specialCharacter = regexp.MustCompile(`\\[^.]`) // as regexp.QuoteMeta writes it
)

func (t *translation) translateRabbitMQUsers(conf *node) {
	// Another backend that comes first, or that only authorizes, can give the same user other permissions.
	isInternal := len(childrenWithPrefix(conf, "auth_backends.")) == 0 ||
		strings.TrimPrefix(conf.take("auth_backends.1"), "rabbit_auth_backend_") == "internal"
	hasHost := map[string]bool{}
	for _, n := range t.definitions.all("permissions", "user") {
		hasHost[n.value] = true
	}
	t.limitPasswords(t.definitions.all("users", "password"))
	for _, n := range t.definitions.all("users") {
		name, password := n.take("name"), n.take("password")
		entry := auth.Entry{Name: name, Hash: "$rabbitmq$" + n.take("password_hash")}
		parsed, _ := auth.NewUsersFile([]byte(entry.String())).Entries("")
		isSupported := supportedHashes.MatchString(n.take("hashing_algorithm")) && len(parsed) == 1 && parsed[0].Hash == entry.Hash
		isLocal := cmp.Or(conf.take("loopback_users."+name), map[string]string{"guest": "true"}[name], "false") != "false"
		switch err := auth.CheckEntry(name, nil); {
		case err != nil:
			t.skipUser(n, name, err.Error())
		case !isInternal:
			t.skipUser(n, name, "auth_backends lets another backend decide about logins or permissions")
		case isLocal && conf.take("loopback_users") != "none":
			t.skipUser(n, name, "RabbitMQ accepts this user only on loopback, and natstomp has no such restriction")
		case !hasHost[name] || n.peek("limits", "max-connections") == "0":
			t.skipUser(n, name, "RabbitMQ does not let this user connect to any virtual host")
		case isSupported:
			t.users[name] = entry
		case password != "" && n.find("password_hash") == nil:
			t.addUser(n, name, password, nil)
		default:
			t.skipUser(n, name, "there is no password hash of the type SHA-256 or SHA-512")
		}
	}
	name := cmp.Or(conf.peek("stomp.default_user"), "guest")
	if user, ok := t.users[name]; ok && user.HasRabbitMQPassword(cmp.Or(conf.take("stomp.default_pass"), "guest")) {
		conf.take("stomp.default_user")
		t.config["auth.default_user"] = name
	}
}

func childrenWithPrefix(n *node, prefix string) []*node {
	if n == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(n.children), func(c *node) bool { return !strings.HasPrefix(c.name, prefix) })
}

// translateListeners translates the STOMP and Web STOMP listeners in rabbitmq.conf.
func (t *translation) translateListeners(conf *node) {
	t.reportSetting(nil, "Unless rabbitmq.conf defines the STOMP and Web STOMP listeners, natstomp listens only on "+
		"loopback. To change that, set listeners.tcp.address and listeners.ws.address.")
	address := func(text string) string {
		if !strings.Contains(text, ":") {
			return ":" + text
		}
		return text
	}
	withTLS := func(n *node, listener, options, address string) {
		cert, _ := filepath.Abs(conf.take(options + "certfile")) // After an error, loading the empty path fails.
		key, _ := filepath.Abs(conf.take(options + "keyfile"))
		if _, err := textfile.ReadKeyPair(cert, key); err != nil || conf.take(options+"fail_if_no_peer_cert") == "true" {
			t.reportSetting(n, "The TLS listener is left out. It requires client certificates, or its certificate or key cannot be read.")
			return
		}
		t.set(n, object{listener + ".address": address, listener + ".cert_file": cert, listener + ".key_file": key})
	}
	if found := childrenWithPrefix(conf, "stomp.listeners.tcp."); len(found) > 0 {
		t.set(found[0], object{"listeners.tcp.address": address(found[0].value)})
	}
	if found := childrenWithPrefix(conf, "stomp.listeners.ssl."); len(found) > 0 {
		withTLS(found[0], "listeners.tls", "ssl_options.", address(found[0].value))
	}
	if n := conf.find("web_stomp.tcp.port"); n != nil {
		t.set(n, object{"listeners.ws.address": conf.take("web_stomp.tcp.ip") + ":" + n.value})
	}
	if n := conf.find("web_stomp.ssl.port"); n != nil {
		withTLS(n, "listeners.wss", "web_stomp.ssl.", conf.take("web_stomp.ssl.ip")+":"+n.value)
	}
}

// permission is what one user may do in one virtual host.
type permission struct {
	*node
	user        string
	host        *virtualHost
	expressions map[string]*expression // by "configure", "read" and "write"
	topics      map[string]*node       // the topic permissions by exchange
}

func (t *translation) translatePermissions(hosts map[string]*virtualHost, topicExchange *node) {
	hasDefaultTopics := topicExchange == nil || topicExchange.use().value == "amq.topic"
	if !hasDefaultTopics {
		t.reportAccess(topicExchange, "In natstomp, /topic is always amq.topic, so no permission for topics is granted.")
	}
	permissions := map[string]*permission{} // A later entry replaces an earlier one.
	key := func(n *node) string { return n.peek("user") + "\x00" + n.peek("vhost") }
	for _, n := range t.definitions.all("permissions") {
		permissions[key(n)] = &permission{n, n.peek("user"), hosts[n.peek("vhost")], map[string]*expression{}, map[string]*node{}}
	}
	for _, n := range t.definitions.all("topic_permissions") {
		if p := permissions[key(n)]; p != nil {
			p.topics[n.peek("exchange")] = n
		}
	}
	for _, key := range slices.Sorted(maps.Keys(permissions)) {
		if t.err != nil {
			return
		}
		p := permissions[key]
		delete(permissions, key) // Its compiled expressions take much memory.
		if p.useChildren("user", "configure", read, write); p.host == nil || auth.CheckEntry(p.user, nil) != nil {
			t.reportAccess(p.node, "The permission grants nothing, because natstomp does not accept the name of its user or virtual host.")
			continue
		}
		canSubscribe := true
		for _, name := range []string{"configure", read, write} {
			e := parseExpression(cmp.Or(p.peek(name), "^$"))
			if p.expressions[name] = &e; e.compiled == nil {
				t.reportAccess(p.node, "The expression for "+name+" cannot be translated, so it grants nothing.")
			}
			canSubscribe = canSubscribe && e.matches(subscriptionQueue)
		}
		t.grantQueues(p)
		t.grantExchanges(p, write, hasDefaultTopics)
		if canSubscribe {
			t.grantExchanges(p, read, hasDefaultTopics)
		} else if e := p.expressions[read]; e.matchesAll() || e.filter(p.host.exchangeNames) != nil {
			t.reportAccess(p.node, "As in RabbitMQ, the user cannot subscribe to topics and exchanges. That requires "+
				"configure, read and write for the queues stomp-subscription-*.")
		}
	}
}

func (t *translation) grantQueues(p *permission) {
	hasTargets := func(name string) bool { return p.host.exchangesByName[name].targets != nil }
	// A SEND to a queue goes through the default exchange. RabbitMQ does not check the name of the queue.
	if p.expressions[write].matches("amq.default") {
		t.addRule(p.node, rule{p.user, queues, p.host.prefix.Channel(">"), write, allow})
	} else if slices.ContainsFunc(p.expressions[write].filter(p.host.exchangeNames), hasTargets) {
		t.reportAccess(p.node, "The user cannot send to queues through exchanges. natstomp also requires write for those "+
			"queues, which would let the user send to them directly. Add such rules if that is acceptable.")
	}
	e := p.expressions[read]
	for _, pattern := range e.patterns {
		if !strings.HasPrefix(pattern, "amq.") && !strings.HasPrefix(pattern, SubscriptionPrefix) { // These are for topics.
			t.addRule(p.node, rule{p.user, queues, p.host.prefix.Channel(pattern), read, allow})
		}
	}
	if !e.matchesAll() {
		for _, name := range e.filter(p.host.queueNames) {
			if channel := p.host.queuesByName[name].channel; !t.policy.allows(p.user, queues, channel, read) {
				t.addRule(p.node, rule{p.user, queues, channel, read, allow})
			}
		}
	}
	if !e.isExact && e.compiled != nil {
		t.reportAccess(p.node, "The expression for read has no exact translation. Add rules for queues that are created "+
			"later, and for names with characters outside ASCII.")
		t.reportAccess(p.node, "A rule cannot match a part of a token, as notes-user* would for Spring's user "+
			"destinations. Give such queues a first token of their own: use /user/queue/session.notes instead of "+
			`/user/queue/notes, and add the rule "`+
			rule{"<user>", queues, p.host.prefix.Channel("session.>"), read, allow}.String()+
			`". https://natstomp.github.io/natstomp/migrate/spring/ also shows how to keep the names.`)
	}
}

// grantExchanges adds the rules for topics and exchanges. amq.topic is first, because a rule for topics can also cover
// exchanges, which then need deny rules.
func (t *translation) grantExchanges(p *permission, action string, hasDefaultTopics bool) {
	const reason = "In natstomp, a rule for all topics also covers all exchanges. Denying an exchange also denies /topic/#."
	e, allExchanges := p.expressions[action], p.host.prefix.Channel("stomp.exchange.>")
	topic := p.host.exchanges[0]
	var wideRule *rule
	if hasDefaultTopics && e.matches(topic.name) {
		for _, key := range t.allowedKeys(p, topic, action) {
			r := rule{p.user, topics, topic.prefix + key, action, allow}
			t.addRule(p.node, r)
			if t.policy.origins[r] != nil && router.Overlap(r.channel, allExchanges) {
				wideRule = &r
			}
		}
	}
	var names []string
	switch {
	case wideRule != nil && !e.matchesAll():
		t.restrict(*wideRule, allExchanges, reason)
	case t.policy.allows(p.user, topics, allExchanges, action): // Only the exceptions need rules.
		names = slices.Concat(slices.Sorted(maps.Keys(p.topics)), p.host.internalExchangeNames)
	default:
		names = e.filter(p.host.exchangeNames)
	}
	for _, name := range names {
		x := p.host.exchangesByName[name]
		if x == nil || x == topic {
			continue
		}
		var keys []string
		if action == read || !x.isInternal {
			keys = t.allowedKeys(p, x, action)
		}
		switch {
		case wideRule != nil && !slices.Contains(keys, ">"):
			t.restrict(*wideRule, x.prefix+">", reason)
		case !t.policy.allows(p.user, topics, x.prefix+">", action):
			for _, key := range keys {
				t.addRule(p.node, rule{p.user, topics, x.prefix + key, action, allow})
			}
		}
	}
}

// allowedKeys returns the patterns of the routing keys that the topic permission for an exchange allows.
func (t *translation) allowedKeys(p *permission, x *exchange, action string) []string {
	n := p.topics[x.name]
	if n == nil || x.kind != "topic" {
		return []string{">"}
	}
	// Only newer versions of RabbitMQ escape the values. A special character other than a dot therefore becomes an
	// invalid expression, which grants nothing.
	quote := func(value string) string { return specialCharacter.ReplaceAllString(regexp.QuoteMeta(value), `\y`) }
	variables := strings.NewReplacer("{username}", quote(p.user), "{vhost}", quote(n.peek("vhost")))
	n.useChildren("user", "vhost", "exchange", read, write)
	e := parseExpression(variables.Replace(cmp.Or(n.peek(action), "^$")))
	if !e.isExact {
		t.reportAccess(n, "The expression for "+action+" has no exact translation, so the policy may allow fewer routing keys.")
	}
	return e.patterns
}
