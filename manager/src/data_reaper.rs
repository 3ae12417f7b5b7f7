//! Deletes the retired versions of secrets and configs that nothing needs any more.
