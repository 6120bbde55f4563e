from alembic import op

revision = "fill"
down_revision = None


def upgrade() -> None:
    op.execute("INSERT INTO item VALUES (1)")
    with op.get_context().autocommit_block():
        op.create_index("item_id", "item", ["id"], postgresql_concurrently=True)
