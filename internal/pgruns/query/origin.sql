coalesce(nullif($1, ''), current_setting('search_path') || CASE
	WHEN current_schema() = current_user
		AND current_user <> 'holdfast'
		AND strpos(current_setting('search_path'), '$user') > 0
	THEN ', public, $user=' || current_user
	ELSE ''
END)
