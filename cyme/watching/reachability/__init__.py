"""What one branch cannot reach, checked against what the other branches reach."""
