// Package field tests natstomp against real-world input. It replays recordings of real STOMP clients, reproduces bugs
// that users of other brokers have reported, and sends arbitrary headers on every pattern. It also has two indexes:
// reports_test.go maps each report (such as FR-021 or Q7) to its tests, and rules_test.go maps each rule of the product
// to its tests.
package field
