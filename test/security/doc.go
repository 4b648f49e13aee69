// Package security tests logins, permissions and limits end to end.
//
//   - The login files test tokens, users and client certificates, and their expiry on every transport.
//   - In the policy files, clients try to exceed their permissions over TCP, TLS and WebSocket, with every spelling of
//     a destination, and on every path on which a message is written, stored or delivered. The evaluation of the policy
//     itself is tested in package authz.
//   - The hosts files check that clients cannot leave their virtual host.
//   - The hooks files check that clients cannot bypass the hooks of a host application.
//   - The gateway files check that NATS clients have the same logins, permissions and limits.
//   - The share files check that one user cannot use up a resource to which limits.user_share applies.
//   - The bystander files send random input as one user, while another must keep working. The flags -bystander-seed
//     and -bystander-duration select other and longer runs.
//   - The isolation files run known attacks.
//   - The other files test the audit log, the absence of secrets from all output, and every setting under limits.
//
// TestIsolation runs the natstomp binary with logins and a policy. A well-behaved user, ann, sends, receives and
// commits at a steady rate, while a hostile user, eve, runs one attack. ann must see no error, lose no message and
// never stall for five seconds. Each attack gets a new server. To add an attack, add an entry to the table in
// isolation_attacks_test.go. The test is in the long tier. BenchmarkIsolation reports ann's latency during the same
// attacks, and needs an idle machine.
package security
