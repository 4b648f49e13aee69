package resolve

import (
	"net"
	"strings"
)

// checkAdminLogins checks listeners.admin.hostnames and listeners.admin.roles, and the settings that would make those
// roles unsafe.
func (v *validator) checkAdminLogins(c ValidationInput) {
	const path = "listeners.admin.roles"
	l := c.Listeners.Admin
	checkList(v, "listeners.admin.hostnames", l.Hostnames, stringAsKey, func(path, name string) {
		if name == "" || strings.ContainsAny(name, ":/*") {
			v.addQuotedError(path, name, "is not a host name", "write it without a scheme or a port, such as console.example.com")
		}
	})
	if l.Roles.IsEmpty() || isDisabled(l.Address) {
		return
	}
	checkRole := func(path, role string) {
		if role == "" || role == "*" || strings.HasPrefix(role, "role:") {
			v.addQuotedError(path, role, "is not the name of a role", `write one role, without the prefix "role:"`)
		}
	}
	checkList(v, path+".operate", l.Roles.Operate, stringAsKey, checkRole)
	checkList(v, path+".read", l.Roles.Read, stringAsKey, checkRole)
	checkList(v, path+".team", l.Roles.Team, stringAsKey, checkRole)
	if c.Auth.Mode == "none" || c.HasLoginHook {
		v.addError(path, "", "needs logins that natstomp verifies itself", "set auth.mode and use no Login hook, or use listeners.admin.tokens")
		return
	}
	if len(l.Roles.Team) > 0 && c.HasRefusingHook {
		v.addError(path+".team", "", "cannot be combined with an Allow, Frame or Send hook, which team members would bypass", "")
	}
	if c.Auth.HasMethod("jwt") && c.Auth.JWT.Audience == "" {
		v.addError("auth.jwt.audience", "", "is required with "+path, "otherwise any token without an audience could sign in")
	}
	host, _, _ := net.SplitHostPort(l.Address) // checkListeners reports an invalid address.
	if c.Auth.Mode != "jwt" && l.CertFile == "" && !c.AllowInsecure && !(endpoint{host: host}).isLoopback() {
		v.addQuotedError("listeners.admin.address", l.Address, "is reachable from other machines, but would receive passwords without TLS",
			"set listeners.admin.cert_file and key_file, use a loopback address, or set allow_insecure: true if a proxy provides TLS")
	}
}
