package foreign

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"holdfast"
	"holdfast/engine/pglock"
	"holdfast/internal/client/endpoint"
	"holdfast/internal/input/pgaddr"
	"holdfast/internal/pgruns"
)

// postgres is a database.
type postgres struct {
	config *pgx.ConnConfig
	secure func() *tls.Config
}

// parsePostgres also heeds libpq's variables, such as PGHOST and PGPASSWORD.
func parsePostgres(text string, secure func() *tls.Config) (*System, error) {
	a, _ := pgaddr.Parse(text) // Config reports the error
	for name := range a.Settings {
		if secure != nil && strings.HasPrefix(name, "ssl") {
			return nil, errors.New("both --ca and the address configure TLS: omit --ca or the address's ssl parameters")
		}
	}
	config, err := pgaddr.Config(text)
	if err != nil {
		return nil, err
	}
	delete(config.RuntimeParams, pgaddr.SchemaKeyword)
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, holdfast.DefaultOpenTimeout)
	if config.RuntimeParams["application_name"] == "" {
		config.RuntimeParams["application_name"] = "holdfast"
	}
	d := &dialler{} // TLS begins later, after a greeting
	config.DialFunc, config.LookupFunc = d.open, lookup
	hosts := []string{hostOf(config.Host, config.Port)}
	if secure != nil {
		config.TLSConfig = &tls.Config{} // replaced for each connection
	}
	var others []*pgconn.FallbackConfig
	for _, f := range config.Fallbacks {
		if host := hostOf(f.Host, f.Port); !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
			others = append(others, f)
		}
	}
	if secure != nil { // and never without it
		config.Fallbacks = others
	}
	return &System{
		Name: "PostgreSQL", Fenced: true, KeepsRuns: true, shown: "postgres://" + strings.Join(hosts, ",") + "/" + cmp.Or(config.Database, config.User),
		kind: &postgres{config, secure}, dial: d,
	}, nil
}

// lookup is pgx's resolver. pgx asks it several times for each connection.
func lookup(ctx context.Context, host string) (ips []string, _ error) {
	addrs, err := endpoint.Resolve(ctx, hostOf(host, 0))
	for _, addr := range addrs {
		ip, _, _ := net.SplitHostPort(addr)
		ips = append(ips, ip)
	}
	return ips, err
}

func hostOf(host string, port uint16) string {
	return net.JoinHostPort(host, strconv.Itoa(int(port)))
}

// before gives a connection its settings of TLS.
func (p *postgres) before(_ context.Context, c *pgx.ConnConfig) error {
	if p.secure == nil {
		return nil
	}
	to := func(host string) *tls.Config {
		s := settings(p.secure)
		s.ServerName = host
		return s
	}
	c.TLSConfig = to(c.Host)
	c.Fallbacks = slices.Clone(c.Fallbacks)
	for i, f := range c.Fallbacks {
		c.Fallbacks[i] = &pgconn.FallbackConfig{Host: f.Host, Port: f.Port, TLSConfig: to(f.Host)}
	}
	return nil
}

func (p *postgres) connect() *sql.DB {
	return stdlib.OpenDB(*p.config, stdlib.OptionBeforeConnect(p.before))
}

// schema is the name of a place there.
func schema(place string) string { return strings.ReplaceAll(place, "-", "_") }

func (p *postgres) open(ctx context.Context, place string, o *holdfast.Options) (*Line, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(o.OpenTimeout, holdfast.DefaultOpenTimeout))
	defer cancel()
	db := p.connect()
	l, err := pglock.New(ctx, db, &pglock.Options{Options: *o, Schema: schema(place)})
	line, err := fenced(l, explained(err), db.Close)
	if err == nil {
		line.Runs = &pgruns.Store{DB: db, Schema: cmp.Or(schema(place), pglock.DefaultSchema)}
	}
	return line, err
}

// WithRuns calls use with the runs of a system that keeps them. It opens no session, and creates
// no table.
func (s *System) WithRuns(use func(pgruns.Store) error) error {
	db := s.kind.(*postgres).connectToPrimary()
	defer db.Close()
	err := use(pgruns.Store{DB: db, Schema: pglock.DefaultSchema})
	if said, ok := errors.AsType[*pgconn.PgError](err); ok {
		return fmt.Errorf("%s (SQLSTATE %s)", said.Message, said.Code)
	} else if err != nil {
		return away(err)
	}
	return nil
}

func (p *postgres) connectToPrimary() *sql.DB {
	primary := postgres{p.config.Copy(), p.secure}
	primary.config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	return primary.connect()
}

// explained tells a database that does not let us in from one that is not there.
func explained(err error) error {
	if err == nil || errors.Is(err, holdfast.ErrInvalid) {
		return err
	}
	if said, ok := errors.AsType[*pgconn.PgError](err); ok && errors.Is(err, holdfast.ErrDenied) {
		return denied(fmt.Errorf("%s (SQLSTATE %s)", said.Message, said.Code))
	}
	return away(err)
}

func (p *postgres) clear(ctx context.Context, place string) error {
	db := p.connectToPrimary()
	_, err := db.ExecContext(ctx, `DROP SCHEMA IF EXISTS `+pgx.Identifier{schema(place)}.Sanitize()+` CASCADE`)
	return errors.Join(err, db.Close())
}
