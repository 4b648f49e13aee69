// Package programs tests natstomp with third-party software as shipped by Debian.
//
// It covers deployment under systemd and behind HAProxy. It also covers clients written for other brokers, configured
// as their manuals describe with only the host and port changed: Ruby's stompcat, syslog-ng, PHP's stomp extension,
// Perl's Net::Stomp and MCollective. The libraries that run a shared set of scenarios are tested in test/interop
// instead.
//
// The tests need the packages ruby-stomp, syslog-ng-core, syslog-ng-mod-stomp, php-cli, php-stomp, libnet-stomp-perl,
// mcollective, mcollective-client, systemd and haproxy.
package programs
