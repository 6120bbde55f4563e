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
	"holdfast/internal/base/endpoint"
	"holdfast/internal/base/input/pgaddr"
	"holdfast/internal/base/pgsetup"
	"holdfast/internal/engine/pgruns"
)

// postgres is a database.
type postgres struct {
	config  *pgx.ConnConfig
	secure  func() *tls.Config
	origin  string // as in [pgruns.Store]
	address string // it may contain a password
	system  *System
}

// parsePostgres also heeds libpq's variables, such as PGHOST and PGPASSWORD.
func parsePostgres(text string, secure func() *tls.Config) (*System, error) {
	a, _ := pgaddr.Parse(text) // Config reports the error
	for name := range a.Settings {
		if secure != nil && strings.HasPrefix(name, "ssl") {
			return nil, errors.New("both --ca and the address configure TLS: omit --ca and unset HOLDFAST_CA, or omit the address's ssl parameters")
		}
	}
	config, err := pgaddr.Config(text)
	if err != nil {
		return nil, err
	}
	if err := pgaddr.RequireDatabase(config, "locks"); err != nil {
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
	p := &postgres{config: config, secure: secure, origin: a.ApplicationSchema(), address: text}
	p.system = &System{
		Name: "PostgreSQL", Fenced: true, KeepsRuns: true, ShowsHolders: true, shown: "postgres://" + strings.Join(hosts, ",") + "/" + config.Database,
		kind: p, dial: d,
	}
	return p.system, nil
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
	store := p.store(db, place)
	if place == "" { // the application may need the database's other connections
		db.SetMaxIdleConns(1)
		store.Sharing = new(pgruns.Sharing)
		ctx = pgruns.CommandOptions{
			Origin: p.origin, Created: store.Created, Sharing: store.Sharing,
			OwnPool: true, OneServer: p.oneServer(ctx),
		}.Attach(ctx)
	}
	l, err := pglock.New(ctx, db, &pglock.Options{Options: *o, Schema: schema(place)})
	line, err := fenced(l, p.explained(err, store.Schema), db.Close)
	if err == nil {
		line.Runs = &store
	}
	return line, err
}

func (p *postgres) store(db *sql.DB, place string) pgruns.Store {
	s := pgruns.Store{DB: db, Schema: cmp.Or(schema(place), pglock.DefaultSchema), Origin: p.origin}
	if notify := p.system.Notify; notify != nil {
		s.Created = func() {
			notify("created the tables of schema %s in this database; %s", s.Schema, pgsetup.BackupAdvice)
		}
	}
	return s
}

func (p *postgres) oneHost() bool {
	return !slices.ContainsFunc(p.config.Fallbacks, func(f *pgconn.FallbackConfig) bool { return f.Host != p.config.Host || f.Port != p.config.Port })
}

// oneServer reports whether the address has one host with one IP address.
func (p *postgres) oneServer(ctx context.Context) bool {
	host := p.config.Host
	if !p.oneHost() || host == "localhost" || !endpoint.IsName(hostOf(host, p.config.Port)) {
		return p.oneHost()
	}
	ips, _ := lookup(ctx, host) // the connection reports the error
	return len(ips) == 1
}

// WithRuns calls use with the tables of a system that keeps runs. It opens no session, and leaves
// no connection. The store's errors have the kinds of package driver.
func (s *System) WithRuns(use func(pgruns.Store) error) error {
	p := s.kind.(*postgres)
	db := p.connectToPrimary()
	defer db.Close()
	return use(p.store(db, ""))
}

// NotifyOfWarnings passes the warnings of a system that keeps runs to s.Notify.
func (s *System) NotifyOfWarnings() {
	s.kind.(*postgres).config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.SeverityUnlocalized == "WARNING" {
			s.Notify("warning: %s", strings.TrimPrefix(n.Message, "holdfast: "))
		}
	}
}

// ExplainLogin adds what the address lacks, if err is the refusal of a login to PostgreSQL.
func (s *System) ExplainLogin(err error) error {
	if p, ok := s.kind.(*postgres); ok {
		return pgaddr.ExplainLogin(p.address, err)
	}
	return err
}

// explained tells a database that does not let us in from one that is not there.
func (p *postgres) explained(err error, schema string) error {
	if err == nil || errors.Is(err, holdfast.ErrInvalid) {
		return err
	}
	if said, ok := errors.AsType[*pgconn.PgError](err); ok && errors.Is(err, holdfast.ErrDenied) {
		advice := pgruns.SetupAdvice(err, schema, p.config.User)
		refusal := fmt.Errorf("%s (SQLSTATE %s)%s", said.Message, said.Code, advice)
		if cause := pgaddr.LoginAdvice(p.address, err); cause != "" {
			refusal = fmt.Errorf("%s: %w", cause, refusal)
		}
		return denied(refusal)
	}
	return away(err)
}

func (p *postgres) clear(ctx context.Context, place string) error {
	db := p.connectToPrimary()
	_, err := db.ExecContext(ctx, `DROP SCHEMA IF EXISTS `+pgx.Identifier{schema(place)}.Sanitize()+` CASCADE`)
	return errors.Join(err, db.Close())
}
