"""The page that every branch serves: its HTML, CSS and ES modules, served without a build step."""
